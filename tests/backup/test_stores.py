"""Backups through real HTTP to stores that are strict, far away or shared, and to directories that are full."""

import os
import shutil
import subprocess
import time
import urllib.request

from harness import REDOUBT, Case, free_port, wait_for
from mocks import Bucket, Container, Issuer, Redirect

STORE = "s3://bucket/prefix"


class ObjectStores(Case):
    def test_large_snapshots_are_uploaded_in_equal_parts_and_imported_from_the_bucket(self):
        bucket, server, target = self.use(Bucket()), self.server(), self.server()
        for number in range(25):
            server("SET", number, os.urandom(1_000_000 + number))
        self.backup("run", STORE, server.address, "--once")
        self.assertEqual(sum("partNumber" in query for _, _, query, _ in bucket.requests), 3)
        snapshot = next(name for name in bucket.objects if name.endswith(".rdb"))
        self.backup("restore", f"s3://bucket/{snapshot}", target.address)
        self.assertEqual(target("STRLEN", 24), 1_000_024)

    def test_checksums_are_sent_only_to_a_bucket_that_requires_them(self):
        server = self.server()
        server("SET", "k", os.urandom(9_000_000))
        for has_object_lock in (True, False):

            def intercept(request, is_required=has_object_lock):
                if request.command == "PUT" and ("x-amz-checksum-sha256" in request.headers) != is_required:
                    return 400, "<Error><Code>InvalidRequest</Code><Message>x-amz-checksum-</Message></Error>", {}
                return None

            self.use(Bucket()).intercept = intercept
            self.backup("run", STORE, server.address, "--once")
            self.backup("verify", STORE)

    def test_retention_and_the_lease_work_without_bulk_delete(self):
        server = self.server()
        for status in (400, 404, 405, 501):
            bucket = self.use(Bucket())
            bucket.intercept = lambda request, status=status: "delete" in request.query and (status, "", {})
            for _ in range(2):
                self.backup("run", STORE, server.address, "--once", "--keep", "0s")
            self.assertEqual(sum(name.endswith(".rdb") for name in bucket.objects), 1)
            self.assertNotIn("prefix/lease", bucket.objects)

    def test_a_failed_write_of_the_lease_does_not_overwrite_that_of_another_process(self):
        server = self.server()
        for response in ((400, "<Error><Code>RequestTimeout</Code></Error>", {}), (403, "", {})):
            bucket = self.use(Bucket())

            def intercept(request, bucket=bucket, response=response):
                if "If-None-Match" not in request.headers:
                    return None
                bucket.objects["prefix/lease"] = b"id other\n"
                return response

            bucket.intercept = intercept
            self.backup("run", STORE, server.address, "--once", code=1)
            self.assertEqual(bucket.objects, {"prefix/lease": b"id other\n"})

    def test_proxies_and_redirects_are_followed(self):
        bucket = self.use(Bucket())
        closed = f"http://127.0.0.1:{free_port()}"
        for env in (
            {"AWS_ENDPOINT_URL": closed, "HTTP_PROXY": bucket.url},
            {"AWS_ENDPOINT_URL": closed, "AWS_PROXY_URL": bucket.url},
            {"HTTP_PROXY": closed, "NO_PROXY": "127.0.0.1"},
            {"AWS_ENDPOINT_URL": Redirect(bucket).url},
        ):
            self.backup("list", STORE, env=env)
        bucket.requests.clear()
        self.backup("list", STORE, code=1, env={"AWS_ALLOW_HTTP": "false"})
        self.assertEqual(bucket.requests, [])

    def test_only_a_trusted_certificate_with_the_right_name_is_accepted(self):
        tls = self.certificate()
        bucket = self.use(Bucket(tls))
        by_name = {"AWS_ENDPOINT_URL": bucket.url.replace("127.0.0.1", "localhost"), "AWS_CA_BUNDLE": tls[0]}
        for env in ({"SSL_CERT_FILE": self.file("empty", ""), "SSL_CERT_DIR": "/nonexistent"}, by_name):
            self.assertIn("certificate", self.backup("list", STORE, code=1, env=env))
        self.assertEqual(bucket.requests, [])
        for variable in ("SSL_CERT_FILE", "AWS_CA_BUNDLE"):
            self.backup("list", STORE, env={variable: tls[0]})

    def test_the_lease_admits_one_writer_with_or_without_conditional_writes(self):
        for has_conditions in (True, False):
            bucket, server = self.use(Bucket()), self.server()
            bucket.has_conditions = has_conditions
            first = self.run_backup(STORE, server)
            self.assertIn(f"process {first.pid} on", self.backup("run", STORE, server.address, code=1))
            first.kill()
            first.wait()
            second = self.run_backup(STORE, server)
            second.terminate()
            self.assertEqual((second.wait(), "prefix/lease" in bucket.objects), (0, False))

    def test_the_lease_is_taken_over_and_renewed_if_quoted_etags_are_rejected(self):
        bucket, server = self.use(Bucket()), self.server()
        bucket.intercept = lambda request: '"' in request.headers.get("If-Match", "") and (412, "", {})
        bucket.objects["prefix/lease"] = b"id crashed\ntime 1\n"
        self.run_backup(STORE, server)
        lease = bucket.objects["prefix/lease"]
        wait_for("a renewal", lambda: bucket.objects["prefix/lease"] != lease)

    def test_a_restore_and_a_snapshot_outlast_more_failures_than_the_library_allows(self):
        bucket, server = self.use(Bucket()), self.server()
        server("SET", "k", os.urandom(9_000_000))
        failures = {"PUT": 12, "GET": 12}

        def intercept(request):
            is_first_range = request.headers.get("Range", "").startswith("bytes=0-")
            if (request.query.get("partNumber") == "1" or is_first_range) and failures[request.command]:
                failures[request.command] -= 1
                return 503, "", {}
            return None

        bucket.intercept = intercept
        self.backup("run", STORE, server.address, "--once")
        self.assertEqual(self.restored(STORE)("STRLEN", "k"), 9_000_000)
        self.assertEqual(failures, {"PUT": 0, "GET": 0})

    def test_a_part_is_sent_again_after_the_library_has_given_up(self):
        bucket, server = self.use(Bucket()), self.server()
        server("SET", "k", os.urandom(17_000_000))
        # The library does not retry this response, just as it does not retry the timeout of a large part.
        failures = [(400, "<Error><Code>BadDigest</Code></Error>", {})]
        bucket.intercept = lambda request: request.query.get("partNumber") == "1" and failures and failures.pop()
        self.backup("run", STORE, server.address, "--once")
        parts = sorted(query["partNumber"] for _, _, query, _ in bucket.requests if "partNumber" in query)
        self.assertEqual(parts, ["1", "1", "2", "3"])
        self.assertEqual(self.restored(STORE)("STRLEN", "k"), 17_000_000)

    def test_a_mistyped_address_is_an_error(self):
        self.use(Bucket())
        server = self.server()
        self.assertIn("no backups", self.backup("log", STORE, code=1))
        self.assertIn("malformed URL", self.backup("run", "s3:bucket/prefix", server.address, "--once", code=1))
        self.backup("run", "./s3:bucket/prefix", server.address, "--once")
        self.assertIn("is a local directory", self.backup("verify", "s3:bucket/prefix"))

    def test_verify_reports_its_result_with_read_only_credentials(self):
        bucket, server = self.use(Bucket()), self.server()
        self.backup("run", STORE, server.address, "--once")
        bucket.intercept = lambda request: request.command != "GET" and (403, "", {})
        output = self.backup("verify", STORE)
        self.assertIn("can be restored", output)
        self.assertIn("Failed to record the verification", output)

    def test_a_snapshot_outlasts_interrupted_requests_and_a_lost_completion(self):
        bucket, server = self.use(Bucket()), self.server()
        server("SET", "k", os.urandom(9_000_000))
        codes = ["RequestTimeout", "IncompleteBody"] * 2

        def intercept(request):
            name = request.route.removeprefix("/bucket/")
            if request.query.get("partNumber") == "1" and codes:
                return 400, f"<Error><Code>{codes.pop()}</Code></Error>", {}
            if request.command == "POST" and "uploadId" in request.query and name in bucket.uploads:
                bucket.multipart(request, name)
                return 500, "", {}
            return None

        bucket.intercept = intercept
        self.backup("run", STORE, server.address, "--once")
        self.assertEqual(self.restored(STORE)("STRLEN", "k"), 9_000_000)

    def test_a_multipart_upload_that_the_service_has_aborted_is_a_failure(self):
        bucket, server = self.use(Bucket()), self.server()
        server("SET", "k", os.urandom(9_000_000))
        bucket.intercept = lambda request: request.command == "POST" and bucket.uploads.clear()
        self.assertIn("NoSuchUpload", self.backup("run", STORE, server.address, "--once", code=1))

    def test_a_wrong_endpoint_is_reported_after_a_few_attempts(self):
        self.use(Bucket())
        output = self.backup("list", STORE, code=1, env={"AWS_ENDPOINT_URL": f"http://127.0.0.1:{free_port()}"})
        self.assertIn("after 10 retries", output)

    def test_retention_removes_the_directories_of_a_hierarchical_namespace(self):
        container, server = Container(), self.server()
        self.env |= {"AZURE_STORAGE_ACCOUNT_NAME": "account", "AZURE_STORAGE_ENDPOINT": container.url}
        self.env["AZURE_STORAGE_ACCOUNT_KEY"] = "c2VjcmV0"
        outputs = []
        for _ in range(3):
            outputs.append(self.backup("run", "az://container/prefix", server.address, "--once", "--keep", "0s"))
            container.directories.add(max(container.directories) + "/nested")
        self.assertEqual([output.count("Removed the backup") for output in outputs], [0, 1, 1])
        self.assertEqual(len(container.directories), 3)

    def test_a_writer_on_another_host_is_refused_while_the_lease_is_renewed(self):
        self.use(Bucket())
        server = self.server()
        self.run_backup(STORE, server)
        isolated = self.spawn("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", REDOUBT, "backup", "run", STORE)
        self.assertEqual(isolated.wait(60), 1)
        self.assertIn("Waiting for the lease", isolated.log())

    def test_the_log_survives_an_outage_and_the_failure_is_reported_once(self):
        bucket, server = self.use(Bucket()), self.server()
        process = self.run_backup(STORE, server)
        bucket.is_down = True
        wait_for("the report", lambda: server("INCR", "n") and "Failed to store the log" in process.log())
        bucket.is_down = False
        self.backup("sync", STORE, server.address)
        self.assertEqual(process.log().count("Failed to store the log"), 1)
        self.assertEqual(self.restored(STORE)("GET", "n"), server("GET", "n"))

    def test_an_encrypted_backup_keeps_up_with_a_distant_store(self):
        bucket, server = self.use(Bucket()), self.server()
        bucket.latency = 0.2
        key = "--key-file", self.file("key", "passphrase")
        self.run_backup(STORE, server, *key)
        start, written, lags = time.monotonic(), [], []
        for step in range(240):
            # 2 MB/s for 12 s.
            time.sleep(max(0, start + step / 20 - time.monotonic()))
            server("SET", "k", b"x" * 100_000)
            written.append(time.monotonic())
            ends = [int(name.split("-")[2]) for name in list(bucket.objects) if "/log-" in name]
            lags.append(written[-1] - written[min(step, max(ends, default=0) // 100_000)])
        print(f"recovery point at 200 ms per request: at most {max(lags):.2f} s behind")
        # The bound detects a backlog that grows; the printed value is the measurement.
        self.assertLess(lags[-1], 6)
        self.assertEqual(self.restored(STORE, *key)("STRLEN", "k"), 100_000)


class WriteOnceBuckets(Case):
    """Buckets that refuse to replace or delete an object."""

    def bucket(self):
        bucket = self.use(Bucket())
        bucket.refusal = 409, "<Error><Code>ObjectLockedByBucketPolicy</Code></Error>", {}
        return bucket

    def test_a_backup_continues_after_a_shutdown_and_a_crash(self):
        store, issuer, bucket, server = "gs://bucket/prefix", Issuer(), Bucket(), self.server()
        self.env |= {"GCE_METADATA_HOST": issuer.address, "GCE_METADATA_IP": issuer.address, "GOOGLE_BASE_URL": bucket.url}
        bucket.refusal = 403, "<Error><Code>RetentionPolicyNotMet</Code></Error>", {}
        for stop, code in (("terminate", 0), ("kill", -9), ("terminate", 0)):
            process = self.run_backup(store, server)
            self.assertIn(f"process {process.pid} on", self.backup("run", store, server.address, code=1))
            server("INCR", "n")
            self.backup("sync", store, server.address)
            getattr(process, stop)()
            self.assertEqual(process.wait(), code, process.log())
            self.assertNotIn("Failed", process.log())
        self.assertEqual(sum(name.endswith(".rdb") for name in bucket.objects), 1)
        self.assertEqual(self.restored(store)("GET", "n"), "3")
        # Only the last position shows that the last segment is missing.
        del bucket.objects[max(name for name in bucket.objects if "/log-" in name)]
        self.assertIn("is missing", self.backup("verify", store, code=1))

    def test_the_lease_is_released_for_another_host(self):
        self.bucket()
        server = self.server()
        self.backup("run", STORE, server.address, "--once")
        namespace = "unshare", "--pid", "--fork", "--kill-child", "--mount-proc"
        isolated = self.spawn(*namespace, REDOUBT, "backup", "run", STORE, server.address, "--once")
        self.assertEqual(isolated.wait(60), 0, isolated.log())
        self.assertNotIn("Waiting for the lease", isolated.log())

    def test_an_upload_whose_response_is_lost_is_not_a_failure(self):
        bucket, server = self.bucket(), self.server()

        def intercept(request):
            name = request.route.removeprefix("/bucket/")
            if request.command != "PUT" or name in bucket.objects or not name.endswith((".aof", ".rdb", "/backup")):
                return None
            bucket.objects[name] = request.body
            return 503, "", {}

        bucket.intercept = intercept
        key = "--key-file", self.file("key", "passphrase")
        process = self.run_backup(STORE, server, *key)
        server("SET", "k", "v")
        self.backup("sync", STORE, server.address, *key)
        process.terminate()
        self.assertEqual(process.wait(), 0, process.log())
        self.assertNotIn("Failed", process.log())
        self.assertEqual(self.restored(STORE, *key)("GET", "k"), "v")

    def test_what_cannot_be_removed_or_replaced_is_reported(self):
        bucket, server = self.bucket(), self.server()
        key = "--key-file", self.file("key", "passphrase")
        self.backup("run", STORE, server.address, "--once", *key)
        bucket.objects["prefix/20990101T000000.000Z/snapshot.rdb"] = b"interrupted"
        output = self.backup("run", STORE, server.address, "--once", "--keep", "0s", *key)
        self.assertIn("Failed to remove the incomplete backup", output)
        self.assertIn("set --keep", output)
        self.assertNotIn("Removed", output)
        new_key = "--new-key-file", self.file("new", "other")
        self.assertIn("cannot write key.age", self.backup("rekey", STORE, *new_key, *key, code=1))
        for _ in range(2):
            self.backup("verify", STORE, *key)


class DeletedObjects(Case):
    """Objects that a lifecycle rule or an operator deletes."""

    def test_a_missing_snapshot_is_reported_and_replaced(self):
        server = self.server()
        self.backup("run", "store", server.address, "--once")
        next(self.directory.glob("store/*/snapshot.rdb")).unlink()
        self.assertIn("snapshot.rdb is missing", self.backup("list", "store"))
        self.assertIn("snapshot.rdb is missing", self.backup("sync", "store", server.address, "--wait", "0s", code=1))
        process = self.run_backup("store", server)
        server("SET", "k", "v")
        self.backup("sync", "store", server.address)
        max(self.directory.glob("store/*/snapshot.rdb")).unlink()
        self.backup("sync", "store", server.address)
        self.assertIn("Cannot continue the backup", process.log())
        self.assertEqual(self.restored("store")("GET", "k"), "v")

    def test_an_emptied_bucket_is_not_ready_until_it_can_be_restored(self):
        bucket, server, port = self.use(Bucket()), self.server(), free_port()
        self.env["REDOUBT_BACKUP_OWNER"] = "shop"
        key = "--key-file", self.file("key", "passphrase")
        server("SET", "k", "v")
        self.run_backup(STORE, server, "--listen", port, *key)

        def status():
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/status") as response:
                return response.read().decode()

        bucket.intercept = lambda request: request.route.endswith(".rdb") and (403, "", {})
        with bucket.lock:
            bucket.objects.clear()
        wait_for("the loss", lambda: '"backup":"","kept_until":0' in status())
        bucket.intercept = lambda request: None
        wait_for("a new backup", lambda: '"backup":""' not in status())
        self.assertEqual(self.restored(STORE, *key)("GET", "k"), "v")
        self.assertIn("prefix/owner", bucket.objects)

    def test_a_deleted_key_is_written_again_before_a_shutdown(self):
        bucket = self.use(Bucket())
        key = "--key-file", self.file("key", "passphrase")
        process = self.run_backup(STORE, self.server(), *key)
        del bucket.objects["prefix/key.age"]
        process.terminate()
        self.assertEqual(process.wait(), 0, process.log())
        self.backup("verify", STORE, *key)

    def test_a_cluster_gets_its_slot_maps_back(self):
        node, target = self.server("--cluster-enabled", "yes", "--cluster-port", free_port()), self.server()
        node("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_for("the cluster", lambda: "cluster_state:ok" in node("CLUSTER", "INFO"))
        node("SET", "k", "v")
        self.run_backup("store", node)
        wait_for("both slot maps", lambda: len(list(self.directory.glob("store/slots/*Z"))) > 1)
        (self.directory / "store").rename(self.directory / "moved")
        self.backup("sync", "store", node.address)
        self.backup("restore", "store", target.address)
        self.assertEqual(target("GET", "k"), "v")


class Directories(Case):
    def test_without_an_id_only_the_same_dataset_writes_to_the_store_of_an_owner(self):
        own, other, shop = self.server(), self.server(), {"REDOUBT_BACKUP_OWNER": "shop"}
        self.backup("run", "store", own.address, "--once", env=shop)
        self.assertIn("REDOUBT_BACKUP_OWNER=shop", self.backup("run", "store", other.address, "--once", code=1))
        self.backup("run", "store", own.address, "--once")
        self.backup("run", "store", own.address, "--once", env=shop)
        self.backup("run", "store", other.address, "--once", env={"REDOUBT_BACKUP_REPLACES": "shop"})
        self.backup("run", "store", own.address, "--once", env=shop, code=1)

    def test_retention_makes_room_on_a_full_disk(self):
        disk, server = self.directory / "disk", self.server()
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=7m", "none", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk])
        server("SET", "k", os.urandom(2_000_000))
        for code in (0, 0, 0, 1):
            self.backup("run", disk, server.address, "--once", code=code)
        subprocess.run(["dd", "if=/dev/zero", f"of={disk}/filler"], check=False, capture_output=True)
        before = set(disk.glob("*/backup"))
        self.spawn(REDOUBT, "backup", "run", disk, server.address, "--keep", "1s", "--every", "2s")
        wait_for("a new backup", lambda: set(disk.glob("*/backup")) - before)

    def test_the_root_of_a_volume_works_for_an_unprivileged_user(self):
        volume, server = self.directory / "volume", self.server()
        (volume / "lost+found").mkdir(0o700, parents=True)
        os.chown(volume, 65534, 65534)
        self.directory.chmod(0o755)
        user = {"program": shutil.copy(REDOUBT, self.directory), "user": 65534}
        self.file("key", "passphrase")
        for arguments in (("run", volume, server.address, "--once"), ("verify", volume)):
            self.backup(*arguments, "--key-file", "key", **user)


class OtherTools(Case):
    def test_age_and_redis_check_rdb_read_an_encrypted_snapshot(self):
        server, age = self.server(), os.environ["AGE"]
        server("SET", "k", "v")
        subprocess.run([f"{age}-keygen", "-o", self.directory / "identity"], check=True, capture_output=True)
        self.file("passphrase", "a passphrase\n")
        for key, identity in (("identity", "identity"), ("passphrase", "passphrase.store/key.age")):
            self.backup("run", f"{key}.store", server.address, "--once", "--key-file", key)
            (snapshot,) = self.directory.glob(f"{key}.store/*/snapshot.rdb")
            # `age` reads a passphrase only from a terminal.
            decrypt = ["script", "-qec", f"{age} --decrypt --identity {identity} -o {key}.rdb {snapshot}", "/dev/null"]
            subprocess.run(decrypt, input=b"a passphrase\n", cwd=self.directory, check=True, capture_output=True)
            checker = os.path.join(os.path.dirname(os.environ["REDIS8"]), "redis-check-rdb")
            self.assertIn("1 keys read", subprocess.check_output([checker, self.directory / f"{key}.rdb"], text=True))

    def test_a_flush_of_redis_is_undone_repeatedly_even_if_it_is_renamed(self):
        for name, options in (("FLUSHALL", ()), ("WIPE", ("--rename-command", "FLUSHALL", "WIPE"))):
            redis = self.server(*options, program=[os.environ["REDIS8"]])
            redis("SET", "order", "paid")
            self.run_backup(name, redis)
            redis(name)
            for _ in range(2):
                redis("SET", "later", "v")
                self.backup("sync", name, redis.address)
                self.backup("restore", name, redis.address, "--before", "FLUSHALL", "--flush")
                self.assertEqual((redis("GET", "order"), redis("DBSIZE")), ("paid", 1))
            self.backup("sync", name, redis.address)
            self.assertIn("restored 1 keys", self.backup("restore", name, redis.address, "--flush"))

    def test_what_only_redis_8_understands_is_restored_or_left_alone(self):
        redis = self.server(program=[os.environ["REDIS8"], "--rename-command", "SADD", "OTHER.ADD"])
        # Without COMMAND INFO, the renamed command is like one of an unknown module.
        redis("ACL", "SETUSER", "default", "-command")
        redis("VADD", "vectors", "VALUES", 2, 1, 2, "first")
        process = self.run_backup("store", redis)
        self.backup("verify", "store")
        self.backup("restore", "store", redis.address, "--flush")
        self.assertEqual(redis("VCARD", "vectors"), 1)
        redis("VADD", "vectors", "VALUES", 2, 3, 4, "second")
        redis("OTHER.ADD", "other", "member")
        self.backup("sync", "store", redis.address)
        process.terminate()
        self.assertIn("OTHER.ADD", self.backup("verify", "store", code=1))
        self.backup("restore", "store", redis.address, "--flush", code=1)
        self.assertEqual(redis("VCARD", "vectors"), 2)
