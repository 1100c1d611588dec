"""Server certificates as older manuals make them. All name `localhost`, in the CN only."""

from pathlib import Path

from support.brokers.doors import authority, openssl

# For each form, a part of the error of a broker that trusts only ca.pem.
REQUIREMENTS = {
    "common-name": None,
    "self-signed": "put the certificate itself in",
    "version-1": "must be X.509 version 3",
}


def legacy_certificate(folder: Path, form: str) -> Path:
    """Creates and returns `folder`, with ca.pem, server.pem and server.key."""
    folder.mkdir()
    authority(folder)
    request = ("req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", "-keyout", "server.key")
    if form == "self-signed":
        openssl(folder, *request, "-x509", "-out", "server.pem")
        return folder
    openssl(folder, *request, "-out", "server.csr")
    (folder / "server.ext").write_text("basicConstraints=CA:FALSE\n")
    extensions = ("-extfile", "server.ext") if form == "common-name" else ()
    signer = ("-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial")
    openssl(folder, "x509", "-req", "-in", "server.csr", *signer, *extensions, "-out", "server.pem")
    return folder
