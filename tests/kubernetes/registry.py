"""A read-only container registry for the test cluster: registry.py ADDRESS NAME=ARCHIVE...

Each archive is an OCI image layout. NAME is the last part of a repository with its tag, such as redoubt:next.
"""

import json
import sys
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MANIFEST = "application/vnd.oci.image.manifest.v1+json"
blobs: dict[str, bytes] = {}
tags: dict[str, str] = {}


def load(name: str, archive: str) -> None:
    """Adds an image."""
    with tarfile.open(archive) as tar:
        files = {member.name: file.read() for member in tar if (file := tar.extractfile(member))}
    tags[name] = json.loads(files["index.json"])["manifests"][0]["digest"]
    blobs.update({f"sha256:{path.rsplit('/', 1)[-1]}": data for path, data in files.items()})


class Handler(BaseHTTPRequestHandler):
    """Serves /v2/REPOSITORY/manifests/REFERENCE and /v2/REPOSITORY/blobs/DIGEST."""

    def do_GET(self) -> None:
        *_, repository, kind, reference = self.path.split("?")[0].split("/")
        digest = tags.get(f"{repository}:{reference}", reference)
        if digest not in blobs:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Type", MANIFEST if kind == "manifests" else "application/octet-stream")
        self.send_header("Content-Length", str(len(blobs[digest])))
        self.send_header("Docker-Content-Digest", digest)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(blobs[digest])

    do_HEAD = do_GET


if __name__ == "__main__":
    for image in sys.argv[2:]:
        load(*image.split("=", 1))
    ThreadingHTTPServer((sys.argv[1], 5000), Handler).serve_forever()
