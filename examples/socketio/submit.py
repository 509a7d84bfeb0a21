"""Submits a job over socket.io, follows it, and prints the output of its shards.

    pip install "python-socketio[client]"
    CORPGRID_KEY=cg_... python examples/socketio/submit.py
"""

import os
import queue
import sys
import uuid

import requests
import socketio

URL = os.environ.get("CORPGRID_URL", "http://127.0.0.1:7070")
KEY = os.environ.get("CORPGRID_KEY", "")
SPEC = {
    "version": 1,
    "name": "squares",
    "kind": "process",
    "run": ["expr", "{index}", "*", "{index}"],
    "shards": {"array": "1-4"},
}

client = socketio.Client(reconnection=False)
updates = queue.Queue()
client.on("job", lambda delta: updates.put(delta["summary"]))
client.on("disconnect", lambda *reason: updates.put(None))
client.on("connect_error", lambda error: print(error, file=sys.stderr))


def request(event, payload):
    answer = client.call(event, payload)
    if not answer["ok"]:
        sys.exit(f"{event}: {answer['error']}")
    return answer["value"]


try:
    client.connect(URL, auth={"key": KEY}, wait_timeout=10)
except socketio.exceptions.ConnectionError:
    sys.exit(f"cannot connect to {URL}")

try:
    job = request("submit", {"id": str(uuid.uuid4()), "spec": SPEC})
    # The snapshot covers what happened before the subscription started.
    job = request("watch", {"job": job["id"]})["summary"]
    while job["state"] not in ("done", "failed", "cancelled"):
        print(job["state"], job["counts"], file=sys.stderr)
        job = updates.get()
        if job is None:
            sys.exit("the connection was closed; the job keeps running")
finally:
    client.disconnect()

if job["state"] != "done":
    sys.exit(f"the job is {job['state']}: {job['reasons']}")

# Outputs can be large, so they are downloaded over HTTP.
for index in range(job["shards"]):
    response = requests.get(
        f"{URL}/api/jobs/{job['id']}/shards/{index}/output",
        headers={"Authorization": f"Bearer {KEY}"},
        timeout=60,
    )
    response.raise_for_status()
    print(response.text, end="")
