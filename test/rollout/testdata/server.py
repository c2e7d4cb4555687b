# The service of the tests: server.py COMPONENT VERSION PORT [TRAIT...]. release_test.go explains the traits.
import os
import socket
import sys
import time

component, version, port, *traits = sys.argv[1:]


def committed():
    """Whether this version has passed its gate and its soak, so that its bake has begun."""
    try:
        with open(f"/opt/sluice/{component}/applied.json") as applied:
            return f'"{version}"' in applied.read()
    except FileNotFoundError:
        return False


while "cued" in traits and not os.path.exists(f"/srv/cue-{component}-{version}"):
    time.sleep(0.1)
if "slow" in traits:
    time.sleep(1.5)
if "fails" in traits or os.environ["GREETING"] == "refused":
    sys.exit(1)

listener = socket.create_server(("127.0.0.1", int(port)))
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
if "loops" in traits:
    listener.settimeout(0.2)
while True:
    try:
        client, _ = listener.accept()
    except TimeoutError:
        client = None
    if "loops" in traits and committed():
        sys.exit(1)
    while "hangs" in traits and committed():
        time.sleep(3600)
    if client:
        try:
            with client:
                client.recv(4096)
                client.sendall(f"HTTP/1.0 200 OK\r\n\r\n{version} {os.environ['GREETING']}".encode())
        except OSError:
            pass
