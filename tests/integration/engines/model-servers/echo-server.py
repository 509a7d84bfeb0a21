"""Answers with its argument and the prompt. The prompt `hold` waits for ~/go after its first word; `die` ends a machine's first server."""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/v1/models" else 404)
        self.end_headers()
        self.wfile.write(b'{"data": [{"id": "inner", "max_model_len": 4096}]}')

    def do_POST(self):
        prompt = json.loads(self.rfile.read(int(self.headers["content-length"])))["messages"][-1]["content"]
        print(prompt, flush=True)
        with (Path.home() / "prompts").open("a") as prompts:
            print(prompt, file=prompts)
        if prompt == "die" and not (Path.home() / "died").exists():
            (Path.home() / "died").touch()
            os._exit(1)
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()
        self.send({"delta": {"content": sys.argv[1]}})
        while prompt == "hold" and not (Path.home() / "go").exists():
            time.sleep(0.05)
        self.send({"delta": {"content": " " + prompt}, "finish_reason": "stop"}, usage={"prompt_tokens": 5, "completion_tokens": 2})
        self.wfile.write(b"data: [DONE]\n\n")

    def send(self, choice, **more):
        self.wfile.write(f"data: {json.dumps({'choices': [choice], **more})}\n\n".encode())


ThreadingHTTPServer.request_queue_size = 128
port = int(sys.argv[2]) if len(sys.argv) > 2 else 8000
ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
