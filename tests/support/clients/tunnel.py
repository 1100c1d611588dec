"""TLS for clients that read and write in two threads, which one TLS socket of Python does not bear: it ends the process."""

import contextlib
import select
import socket
import ssl
import threading

SECONDS = 20


def through_tls(host, folder, name=None, verify=True):
    """A plain port of this machine; one connection to it goes on to `host` over TLS, with this certificate."""
    context = ssl.create_default_context(cafile=folder / "ca.pem")
    if not verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if name:
        context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    outside = context.wrap_socket(socket.create_connection(host, timeout=SECONDS), server_hostname=host[0])
    door = socket.create_server(("127.0.0.1", 0))
    threading.Thread(target=pump, args=(door, outside), daemon=True).start()
    return door.getsockname()


def pump(door, outside):
    """The one thread that touches the TLS socket."""
    with contextlib.suppress(OSError), door, outside, door.accept()[0] as inside:
        while True:
            ready = [outside] if outside.pending() else select.select([inside, outside], [], [])[0]
            if outside in ready:
                # What came may be no data, but for TLS itself.
                outside.setblocking(False)
                with contextlib.suppress(ssl.SSLWantReadError):
                    data = outside.recv(65536)
                    if not data:
                        return
                    inside.sendall(data)
            if inside in ready:
                data = inside.recv(65536)
                if not data:
                    return
                outside.settimeout(SECONDS)
                outside.sendall(data)
