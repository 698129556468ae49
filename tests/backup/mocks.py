"""HTTP servers on loopback that stand in for an object store and for the services that issue credentials."""

import bisect
import hashlib
import json
import re
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

PAGE_LEN = 1000
QUOTE = '"'
EXPIRY = "2099-01-01T00:00:00Z"
MODIFIED = "Fri, 01 Jan 2021 00:00:00 GMT"
# The fields of a token exchange (RFC 8693), apart from the token.
EXCHANGE = {
    "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
    "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
    "scope": "https://www.googleapis.com/auth/cloud-platform",
    "audience": "//iam.googleapis.com/pool",
    "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
}


class Server(ThreadingHTTPServer):
    """Calls `respond` for each request, and records the requests."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), Request)
        self.requests, self.latency = [], 0.0
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """Clients are killed on purpose."""

    def respond(self, request):
        """Returns the status, the body and further headers."""
        raise NotImplementedError


class Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        url = urlsplit(self.path)
        self.route, self.query = unquote(url.path), dict(parse_qsl(url.query, keep_blank_values=True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.route, self.query, self.headers.get("Authorization", "")))
        time.sleep(self.server.latency)
        status, body, headers = self.server.respond(self)
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        defaults = {"Content-Length": len(body), "ETag": '"0"', "Last-Modified": MODIFIED}
        for name, value in (defaults | headers).items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_DELETE = do_GET


class Bucket(Server):
    """The S3 API, which Google Cloud Storage also implements, with the equal part sizes of Cloudflare R2."""

    def __init__(self, tls=None):
        self.objects, self.uploads, self.lock = {}, {}, threading.Lock()
        self.has_conditions, self.is_down = True, False
        # The response to a request that would replace or delete an object, if the bucket is write-once.
        self.refusal = None
        # Returns a response to send instead of the usual one, or None.
        self.intercept = lambda request: None
        super().__init__(tls)

    def respond(self, request):
        if self.is_down:
            return 503, "", {}
        if response := self.intercept(request):
            return response
        name = request.route.lstrip("/").partition("/")[2]
        with self.lock:
            if "list-type" in request.query:
                return 200, self.listing(request.query), {}
            if "delete" in request.query:
                names = re.findall("<Key>([^<]*)", request.body.decode())
                if self.refusal and any(each in self.objects for each in names):
                    return self.refusal
                for each in names:
                    self.objects.pop(each, None)
                deleted = "".join(f"<Deleted><Key>{each}</Key></Deleted>" for each in names)
                return 200, f"<DeleteResult>{deleted}</DeleteResult>", {}
            if "uploads" in request.query or "uploadId" in request.query:
                return self.multipart(request, name)
            return self.object(request, name)

    def object(self, request, name):
        known = self.objects.get(name)
        tag = known is not None and f'"{hashlib.md5(known[:1024]).hexdigest()}"'
        if self.refusal and tag and request.command != "GET":
            return self.refusal
        if request.command == "PUT":
            absent, match = request.headers.get("If-None-Match"), request.headers.get("If-Match")
            if (absent or match) and not self.has_conditions:
                return 400, "<Error><Code>NotImplemented</Code></Error>", {}
            if (absent and tag) or (match and f'"{match.strip(QUOTE)}"' != tag):
                return 412, "", {}
            self.objects[name] = request.body
            return 200, "", {}
        if request.command == "DELETE":
            self.objects.pop(name, None)
            return 204, "", {}
        if known is None:
            return 404, "", {}
        if wanted := re.match(r"bytes=(\d+)-(\d+)", request.headers.get("Range", "")):
            first, last = map(int, wanted.groups())
            return 206, known[first : last + 1], {"Content-Range": f"bytes {first}-{last}/{len(known)}"}
        return 200, known, {"ETag": tag, "x-goog-generation": "1"}

    def multipart(self, request, name):
        if "uploads" not in request.query and name not in self.uploads:
            return 404, "<Error><Code>NoSuchUpload</Code></Error>", {}
        parts = self.uploads.setdefault(name, {})
        if "partNumber" in request.query:
            parts[int(request.query["partNumber"])] = request.body
            return (200 if request.body else 400), "", {}
        if "uploads" in request.query:
            return 200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>", {}
        ordered = [part for _, part in sorted(self.uploads.pop(name).items())]
        if request.command == "DELETE":
            return 204, "", {}
        if len({len(part) for part in ordered[:-1]}) > 1:
            return 400, "<Error><Code>InvalidPart</Code></Error>", {}
        self.objects[name] = b"".join(ordered)
        return 200, "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>", {}

    def listing(self, query):
        prefix, children = query.get("prefix", ""), set()
        for name in self.objects:
            if name.startswith(prefix):
                head, slash, _ = name[len(prefix) :].partition("/")
                children.add(prefix + head + slash if "delimiter" in query else name)
        children = sorted(children)
        rest = children[bisect.bisect_right(children, query.get("continuation-token", "")) :]
        page, text = rest[: int(query.get("max-keys", PAGE_LEN))], ""
        for name in (name for name in page if not name.endswith("/")):
            size = len(self.objects[name])
            text += f"<Contents><Key>{name}</Key><Size>{size}</Size><LastModified>{EXPIRY}</LastModified></Contents>"
        text += "".join(f"<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>" for name in page if name.endswith("/"))
        if len(rest) > len(page):
            text += f"<NextContinuationToken>{page[-1]}</NextContinuationToken>"
        return f"<ListBucketResult>{text}</ListBucketResult>"


class Redirect(Server):
    """Redirects every request to another server."""

    def __init__(self, target):
        self.target = target
        super().__init__()

    def respond(self, request):
        return 307, "", {"Location": self.target.url + request.path}


class Container(Server):
    """An Azure container with a hierarchical namespace: a directory exists until it is deleted, and must be empty for that."""

    def __init__(self):
        self.blobs, self.directories, self.lock = {}, set(), threading.Lock()
        super().__init__()

    def respond(self, request):
        name = request.route.lstrip("/").partition("/")[2]
        with self.lock:
            if request.query.get("comp") == "list":
                return 200, self.listing(request.query), {}
            if request.query.get("comp") == "batch":
                return 202, self.batch(request.body.decode()), {"Content-Type": "multipart/mixed; boundary=part"}
            if request.command == "PUT":
                self.blobs[name] = request.body
                self.directories |= {name[:at] for at, character in enumerate(name) if character == "/"}
                return 201, "", {}
            return (200, self.blobs[name], {}) if name in self.blobs else (404, "", {})

    def listing(self, query):
        prefix, text = query.get("prefix", ""), ""
        for name in sorted([*self.blobs, *self.directories]):
            if not name.startswith(prefix) or ("delimiter" in query and "/" in name[len(prefix) :]):
                continue
            if name in self.directories and "delimiter" in query:
                text += f"<BlobPrefix><Name>{name}/</Name></BlobPrefix>"
                continue
            fields = f"<Last-Modified>{MODIFIED}</Last-Modified><Content-Length>0</Content-Length><Content-Type/>"
            fields += f"<ResourceType>{'file' if name in self.blobs else 'directory'}</ResourceType>"
            text += f"<Blob><Name>{name}</Name><Properties>{fields}</Properties></Blob>"
        return f"<EnumerationResults><Prefix>{prefix}</Prefix><Blobs>{text}</Blobs><NextMarker/></EnumerationResults>"

    def batch(self, body):
        text = ""
        for number, path in enumerate(re.findall(r"DELETE /[^/]+/(\S+)", body)):
            head = f"--part\r\nContent-Type: application/http\r\nContent-ID: {number}\r\n\r\n"
            text += f"{head}HTTP/1.1 {self.delete(unquote(path))}\r\nContent-Length: 0\r\n\r\n\r\n"
        return text + "--part--\r\n"

    def delete(self, name):
        if any(other.startswith(name + "/") for other in [*self.blobs, *self.directories]):
            return "409 This operation is not permitted on a non-empty directory."
        if name not in self.blobs and name not in self.directories:
            return "404 The specified blob does not exist."
        self.blobs.pop(name, None)
        self.directories.discard(name)
        return "202 Accepted"


class Issuer(Server):
    """The metadata services of AWS, Google Cloud and Azure, the EKS Pod Identity agent, and their token services."""

    # The lifetime of a federated token of Google Cloud.
    lifetime_s = 3600

    def respond(self, request):
        def keys(name):
            return {"AccessKeyId": name, "SecretAccessKey": "secret", "Token": "token", "Expiration": EXPIRY}

        def token(name):
            return json.dumps({"access_token": name, "expires_in": 3600, "expires_on": "4070908800"})

        route = request.route
        form = dict(parse_qsl(request.body.decode()))
        action = (request.query | form).get("Action")
        if action:
            fields = f"<AccessKeyId>{action}</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"
            fields += f"<SessionToken>token</SessionToken><Expiration>{EXPIRY}</Expiration>"
            body = f"<{action}Response><{action}Result><Credentials>{fields}</Credentials></{action}Result></{action}Response>"
        elif route in ("/latest/api/token", "/latest/meta-data/iam/security-credentials/"):
            body = "name"
        elif route.startswith("/latest/"):
            body = json.dumps(keys("ec2"))
        elif route == "/pod" and request.headers["Authorization"] == "identity":
            body = json.dumps(keys("eks"))
        elif route.startswith("/computeMetadata/"):
            body = token("gce")
        elif route == "/msi":
            body = token("managed-identity")
        elif route.endswith("/oauth2/v2.0/token") and b"client_assertion=identity" in request.body:
            body = token("workload-identity")
        elif route == "/subject" and request.headers["Metadata"] == "True":
            body = json.dumps({"id_token": "served"})
        elif route == "/v1/token" and form.items() >= EXCHANGE.items():
            body = json.dumps({"access_token": "federated-" + form["subject_token"], "expires_in": self.lifetime_s})
        elif route == "/account:generateAccessToken" and json.loads(request.body)["scope"]:
            body = json.dumps({"accessToken": "account-of-" + request.headers["Authorization"].split()[1], "expireTime": EXPIRY})
        else:
            return 404, "", {}
        return 200, body, {}
