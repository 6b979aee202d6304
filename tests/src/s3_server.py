"""An S3 server (moto) on a loopback port, with one bucket and one key.

It checks signatures and permissions.

Usage: s3_server.py PORT BUCKET. When the server is ready, it prints `ready KEY_ID SECRET .`
"""

import json
import sys
import threading

import boto3
from moto import settings
from moto.server import ThreadedMotoServer

port = int(sys.argv[1])
bucket = sys.argv[2]
ThreadedMotoServer("127.0.0.1", port, verbose=False).start()

session = boto3.Session("setup", "setup", region_name="us-east-1")
endpoint = f"http://127.0.0.1:{port}"
session.client("s3", endpoint_url=endpoint).create_bucket(Bucket=bucket)
iam = session.client("iam", endpoint_url=endpoint)
iam.create_user(UserName="oprc")
actions = ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
allowed = {"Effect": "Allow", "Action": actions, "Resource": "*"}
policy = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
iam.put_user_policy(UserName="oprc", PolicyName="backups", PolicyDocument=policy)
key = iam.create_access_key(UserName="oprc")["AccessKey"]

settings.INITIAL_NO_AUTH_ACTION_COUNT = 0
print("ready", key["AccessKeyId"], key["SecretAccessKey"], ".", flush=True)
threading.Event().wait()
