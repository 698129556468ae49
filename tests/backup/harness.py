"""Servers, backup processes and deadlines for the tests in this directory."""

import os
import socket
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

REDOUBT = os.environ["REDOUBT"]
# Credential lookups that are not redirected would go to a cloud's metadata service.
assert [name for _, name in socket.if_nameindex()] == ["lo"], "run these tests in a network namespace of their own"


class Client:
    """A RESP2 connection that returns text, integers and None."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.file = self.socket.makefile("rb")

    def __call__(self, *arguments):
        self.socket.sendall(command(*arguments))
        line = self.file.readline().decode()
        kind, text = line[0], line[1:-2]
        assert kind in "+:$", line
        if kind == "$":
            return None if text == "-1" else self.file.read(int(text) + 2)[:-2].decode()
        return int(text) if kind == ":" else text


def command(*arguments):
    encoded = [each if isinstance(each, bytes) else str(each).encode() for each in arguments]
    return b"*%d\r\n" % len(encoded) + b"".join(b"$%d\r\n%s\r\n" % (len(each), each) for each in encoded)


def wait_for(what, condition, seconds=90):
    deadline = time.monotonic() + seconds
    while True:
        try:
            if result := condition():
                return result
        except OSError:
            pass
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


class Case(unittest.TestCase):
    """A temporary directory, which is also the home directory, and processes that end with the test."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.env = {"PATH": os.environ["PATH"], "HOME": directory.name}

    def file(self, name, text):
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return str(path)

    def spawn(self, *arguments, **options):
        with tempfile.NamedTemporaryFile(dir=self.directory, suffix=".log", delete=False) as log:
            process = subprocess.Popen(list(map(str, arguments)), env=self.env, stdout=log, stderr=log, **options)
        process.log = Path(log.name).read_text
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def server(self, *options, program=(REDOUBT, "server"), directory=None):
        port, directory = free_port(), directory or tempfile.mkdtemp(dir=self.directory)
        self.spawn(*program, "--port", port, "--dir", directory, "--save", "", "--repl-diskless-sync-delay", 0, *options)
        client = wait_for("a server", lambda: Client(port))
        wait_for("loading", lambda: "\nloading:0" in client("INFO", "persistence"))
        client.address = f"127.0.0.1:{port}"
        return client

    def use(self, bucket):
        """Points the environment at an S3 bucket, and returns it."""
        self.env |= {"AWS_ACCESS_KEY_ID": "static", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": bucket.url}
        return bucket

    def backup(self, *arguments, code=0, env=None, program=REDOUBT, **options):
        done = subprocess.run(
            [program, "backup", *map(str, arguments)],
            env=self.env | (env or {}),
            cwd=self.directory,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=240,
            check=False,
            **options,
        )
        self.assertEqual(done.returncode, code, done.stdout)
        return done.stdout

    def run_backup(self, store, server, *options):
        process = self.spawn(REDOUBT, "backup", "run", store, server.address, *options, cwd=self.directory)
        wait_for("a snapshot", lambda: "complete" in process.log() or process.poll() is not None)
        self.assertIsNone(process.poll(), process.log())
        return process

    def restored(self, store, *options):
        directory = tempfile.mkdtemp(dir=self.directory)
        self.backup("restore", store, directory, *options)
        return self.server("--appendonly", "yes", directory=directory)

    def certificate(self):
        """A certificate and its key as `openssl req -x509` makes them, with CA:TRUE."""
        files = str(self.directory / "tls.crt"), str(self.directory / "tls.key")
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store"
        names = "-addext", "subjectAltName=IP:127.0.0.1", "-out", files[0], "-keyout", files[1]
        subprocess.run(["openssl", *request.split(), *names], check=True, capture_output=True)
        return files
