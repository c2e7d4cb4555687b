"""A service that tells what it really runs with, and does not work with what its box rejects."""
import json
import os
import signal
import socket
import sys

BUILD = os.path.dirname(os.path.dirname(sys.argv[0]))
EX_CONFIG = 78


def read(*path):
    try:
        with open(os.path.join(*path)) as file:
            return file.read().strip()
    except FileNotFoundError:
        return ""


def works(state):
    rejected = read("/etc/life-rejected").split()
    for part in ("program", "config", "greeting", "secret"):
        if state[part] in rejected:
            print("this box rejects the", part, file=sys.stderr)
            return False
    return True


state = {
    "program": read(BUILD, "share/program"),
    "config": read(BUILD, "etc/conf.d/site.conf"),
    "greeting": os.environ["GREETING"],
    "secret": read(os.environ.get("CREDENTIALS_DIRECTORY", "/nonexistent"), "PASSWORD"),
    "drop_in": os.environ.get("DROP_IN", ""),
    "reloads": 0,
}
if not works(state):
    sys.exit(EX_CONFIG)

signal.signal(signal.SIGUSR1, lambda *_: sys.exit(0))
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
while True:
    client, _ = listener.accept()
    with client:
        try:
            status = "200 OK"
            if client.recv(4096).startswith(b"GET /reload "):
                reloaded = dict(state, config=read(BUILD, "etc/conf.d/site.conf"), reloads=state["reloads"] + 1)
                if works(reloaded):
                    state = reloaded
                else:
                    status = "500 Rejected"
            client.sendall(f"HTTP/1.0 {status}\r\n\r\n{json.dumps(state)}".encode())
        except OSError:
            pass  # the client has given up while this process was frozen
