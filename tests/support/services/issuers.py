"""An issuer of tokens on loopback, whose keys and failures a test controls. The library joserfc signs."""

import json
import threading
import time
import warnings
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self

from cluster_handle import free_ports
from joserfc import jwk, jws

AUDIENCE = "mq"
KEY_TYPES: dict[str, Any] = {
    "RS256": ("RSA", 2048),
    "PS384": ("RSA", 2048),
    "ES256": ("EC", "P-256"),
    "ES384": ("EC", "P-384"),
    "EdDSA": ("OKP", "Ed25519"),
    "HS256": ("oct", 256),
}


def new_key(algorithm: str = "ES256") -> Any:
    kind, size = KEY_TYPES[algorithm]
    return jwk.generate_key(kind, size, {"alg": algorithm}, auto_kid=True)


def sign(key: Any, claims: dict[str, Any], **header: Any) -> str:
    """Leaves out the claims and header fields that are None."""
    header, claims = (
        {name: value for name, value in fields.items() if value is not None}
        for fields in ({"alg": key.alg, "kid": key.kid} | header, claims)
    )
    with warnings.catch_warnings(action="ignore"):
        return jws.serialize_compact(header, json.dumps(claims), key, [header["alg"]])


def key_set(*keys: Any) -> str:
    return json.dumps({"keys": [key.as_dict(private=key.key_type == "oct") for key in keys]})


def issuer_table(**settings: object) -> str:
    lines = (f"{name} = {json.dumps(value, default=str)}\n" for name, value in settings.items() if value is not None)
    return "\n[[issuer]]\n" + "".join(lines)


def bearer(token: str) -> dict[str, Any]:
    """The options of `Node.request`."""
    return {"login": False, "headers": {"Authorization": f"Bearer {token}"}}


class Issuer(ThreadingHTTPServer):
    """Publishes `keys`, and signs with the first. `requests` has the requested paths."""

    def __init__(self, name: str = "corp") -> None:
        super().__init__(("127.0.0.1", free_ports(1)[0]), Handler)
        self.name, self.url = name, f"http://127.0.0.1:{self.server_port}"
        self.keys = [new_key()]
        self.metadata = {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        self.status = 200
        self.requests: list[str] = []

    def table(self, **settings: object) -> str:
        return issuer_table(**{"name": self.name, "url": self.url, "audience": AUDIENCE, **settings})

    def token(self, key: Any = None, header: dict[str, Any] | None = None, **claims: Any) -> str:
        usual = {"iss": self.url, "aud": AUDIENCE, "sub": "ann", "exp": int(time.time()) + 3600}
        return sign(key or self.keys[0], usual | claims, **(header or {}))

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def __exit__(self, *_: object) -> None:
        self.stop()


class Handler(BaseHTTPRequestHandler):
    server: Issuer

    def do_GET(self) -> None:
        issuer = self.server
        issuer.requests.append(self.path)
        body = key_set(*issuer.keys) if self.path == "/keys" else json.dumps(issuer.metadata)
        self.send_response(issuer.status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: Any) -> None:
        pass
