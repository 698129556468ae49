"""Each source of credentials signs the requests to the store. Every service is a mock that an endpoint override names."""

import json

from harness import Case
from mocks import Bucket, Container, Issuer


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

    def test_azure_identities(self):
        issuer, container = Issuer(), Container()
        self.env |= {"AZURE_STORAGE_ACCOUNT_NAME": "account", "AZURE_STORAGE_ENDPOINT": container.url}
        self.env["IDENTITY_ENDPOINT"] = issuer.url + "/msi"
        self.check(container, "az://container/prefix", "Bearer managed-identity", {})
        workload = {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_AUTHORITY_HOST": issuer.url}
        workload["AZURE_FEDERATED_TOKEN_FILE"] = self.file("token", "identity")
        self.check(container, "az://container/prefix", "Bearer workload-identity", workload)
