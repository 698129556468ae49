"""Each source of credentials signs the requests to the store. Every service is a mock that an endpoint override names."""

import json
import time

from harness import Case, wait_for
from mocks import EXCHANGE, Bucket, Container, Issuer


class Credentials(Case):
    def check(self, store, url, expected, env):
        store.requests.clear()
        self.backup("list", url, env=env)
        self.assertIn(expected, store.requests[0][3])

    def check_s3(self, key_id, **env):
        bucket = Bucket()
        self.check(bucket, "s3://bucket/prefix", f"Credential={key_id}/", {"AWS_ENDPOINT_URL": bucket.url} | env)

    def test_aws_roles(self):
        issuer, token = Issuer(), self.file("token", "identity")
        self.check_s3("ec2", AWS_EC2_METADATA_SERVICE_ENDPOINT=issuer.url + "/")
        self.check_s3("eks", AWS_CONTAINER_CREDENTIALS_FULL_URI=issuer.url + "/pod", AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token)
        tls = self.certificate()
        role = {"AWS_ROLE_ARN": "arn:aws:iam::1:role/backup", "AWS_WEB_IDENTITY_TOKEN_FILE": token}
        self.check_s3("AssumeRoleWithWebIdentity", AWS_ENDPOINT_URL_STS=Issuer(tls).url, AWS_CA_BUNDLE=tls[0], **role)

    def test_aws_profiles(self):
        keys = "aws_access_key_id = {}\r\naws_secret_access_key = secret\r\n"
        self.file(".aws/credentials", f"[default]\r\n{keys.format('first')}[other]\r\n{keys.format('second')}")
        issued = self.file("issued", json.dumps({"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "secret"}))
        bucket = Bucket()
        self.file(
            ".aws/config",
            f"[profile other]\nregion = eu-north-1\nendpoint_url = {bucket.url}\n"
            f"[profile tool]\ncredential_process = cat {issued}\n"
            "[profile role]\nrole_arn = arn:aws:iam::1:role/backup\nsource_profile = other\n",
        )
        self.check_s3("first")
        self.check(bucket, "s3://bucket", "/eu-north-1/s3/", {"AWS_PROFILE": "other"})
        self.check_s3("process", AWS_PROFILE="tool")
        self.check_s3("AssumeRole", AWS_PROFILE="role", AWS_ENDPOINT_URL_STS=Issuer().url)
        self.check_s3("variable", AWS_ACCESS_KEY_ID="variable", AWS_SECRET_ACCESS_KEY="secret")
        self.assertIn('"typo" does not exist', self.backup("list", "s3://bucket", code=1, env={"AWS_PROFILE": "typo"}))

    def test_a_running_backup_reads_rotated_aws_keys(self):
        keys = "[default]\naws_access_key_id = {}\naws_secret_access_key = secret\n"
        bucket, server = Bucket(), self.server()
        self.env |= {"AWS_ENDPOINT_URL": bucket.url, "AWS_EC2_METADATA_DISABLED": "true"}
        self.file(".aws/credentials", keys.format("first"))
        process = self.run_backup("s3://bucket/prefix", server)
        # A file that is being rewritten does not interrupt the backup.
        self.file(".aws/credentials", "")
        wait_for("the warning", lambda: server("INCR", "n") and "Failed to renew" in process.log())
        self.assertNotIn("Failed to store", process.log())
        self.file(".aws/credentials", keys.format("second"))
        wait_for("the new key", lambda: server("INCR", "n") and "Credential=second/" in bucket.requests[-1][3])

    def test_a_credential_process_that_hangs_stops_neither_uploads_nor_a_shutdown(self):
        bucket, server = Bucket(), self.server()
        self.env |= {"AWS_ENDPOINT_URL": bucket.url, "AWS_EC2_METADATA_DISABLED": "true"}
        expiry = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 280))
        keys = json.dumps({"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "secret", "Expiration": expiry})
        # The call that finds the file hangs until the directory of the test is removed.
        script = f"cd; mv hang hung && while [ -e hung ]; do sleep 1; done; echo '{keys}'"
        self.file(".aws/config", f"[default]\ncredential_process = sh {self.file('issue', script)}\n")
        process = self.run_backup("s3://bucket/prefix", server)
        self.file("hang", "")
        wait_for("a renewal", (self.directory / "hung").exists)
        server("SET", "k", "v")
        self.backup("sync", "s3://bucket/prefix", server.address, "--wait", "30s")
        process.terminate()
        self.assertEqual(process.wait(30), 0, process.log())

    def test_aws_metadata_can_be_disabled(self):
        issuer = Issuer()
        env = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT": issuer.url}
        self.assertIn("no AWS credentials", self.backup("list", "s3://bucket", code=1, env=env))
        self.assertEqual(issuer.requests, [])

    def test_google_instance_role(self):
        issuer, bucket, server = Issuer(), Bucket(), self.server()
        self.env |= {"GCE_METADATA_HOST": issuer.address, "GCE_METADATA_IP": issuer.address, "GOOGLE_BASE_URL": bucket.url}
        self.check(bucket, "gs://bucket/prefix", "Bearer gce", {})
        server("SET", "k", "v")
        self.backup("run", "gs://bucket/prefix", server.address, "--once")
        self.assertEqual(self.restored("gs://bucket/prefix")("GET", "k"), "v")

    def external_account(self, issuer, source, name="account.json", **fields):
        self.env |= {"GCE_METADATA_HOST": issuer.address, "GCE_METADATA_IP": issuer.address}
        fields |= {name: EXCHANGE[name] for name in ("audience", "subject_token_type")}
        fields |= {"type": "external_account", "token_url": issuer.url + "/v1/token", "credential_source": source}
        return {"GOOGLE_APPLICATION_CREDENTIALS": self.file(name, json.dumps(fields))}

    def test_google_workload_identity_federation(self):
        issuer, bucket, url = Issuer(), Bucket(), "gs://bucket/prefix"
        self.env["GOOGLE_BASE_URL"] = bucket.url
        file = {"file": self.file("token", "a+b\n")}
        served = {"url": issuer.url + "/subject", "headers": {"Metadata": "True"}}
        served["format"] = {"type": "json", "subject_token_field_name": "id_token"}
        self.check(bucket, url, "Bearer federated-a+b", self.external_account(issuer, file))
        self.check(bucket, url, "Bearer federated-served", self.external_account(issuer, served))
        account = issuer.url + "/account:generateAccessToken"
        env = self.external_account(issuer, file, service_account_impersonation_url=account)
        self.check(bucket, url, "Bearer account-of-federated-a+b", env)
        for source, expected in (
            ({"environment_id": "aws1", "url": issuer.url}, "only a file or a URL"),
            ({"executable": {"command": "/bin/true"}}, "only a file or a URL"),
            ({"file": "absent"}, "cannot read absent"),
            ({"url": issuer.url + "/absent"}, "404"),
        ):
            self.assertIn(expected, self.backup("list", url, code=1, env=self.external_account(issuer, source)))
        (self.directory / ".config").mkdir()
        self.external_account(issuer, file, ".config/gcloud/application_default_credentials.json")
        self.check(bucket, url, "Bearer federated-a+b", {})

    def test_a_federated_token_is_renewed_before_it_expires(self):
        issuer, bucket, server = Issuer(), Bucket(), self.server()
        issuer.lifetime_s = 280
        self.env |= self.external_account(issuer, {"file": self.file("token", "first")}) | {"GOOGLE_BASE_URL": bucket.url}
        self.run_backup("gs://bucket/prefix", server)
        self.file("token", "second")
        wait_for("the new token", lambda: server("INCR", "n") and bucket.requests[-1][3] == "Bearer federated-second")

    def test_azure_identities(self):
        issuer, container = Issuer(), Container()
        self.env |= {"AZURE_STORAGE_ACCOUNT_NAME": "account", "AZURE_STORAGE_ENDPOINT": container.url}
        self.env["IDENTITY_ENDPOINT"] = issuer.url + "/msi"
        self.check(container, "az://container/prefix", "Bearer managed-identity", {})
        workload = {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_AUTHORITY_HOST": issuer.url}
        workload["AZURE_FEDERATED_TOKEN_FILE"] = self.file("token", "identity")
        self.check(container, "az://container/prefix", "Bearer workload-identity", workload)
