"""Lists its arguments as models, without a context, and answers with the model and the number of messages. The prompt `fatal` always ends it."""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def send(self, status, text):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        self.send(200 if self.path == "/v1/models" else 404, json.dumps({"data": [{"id": name} for name in sys.argv[1:]]}))

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path == "/v1/rerank":
            results = [{"index": index, "relevance_score": float(text)} for index, text in enumerate(body["documents"])]
            return self.send(200, json.dumps({"results": results}))
        messages = body["messages"]
        if messages[-1]["content"] == "fatal":
            with (Path.home() / "crashes").open("a") as crashes:
                print("crash", file=crashes)
            os._exit(1)
        if len(messages) > 5:
            return self.send(400, json.dumps({"error": "the prompt exceeds the context"}))
        choice = {"delta": {"content": f"{body['model']} {len(messages)}"}, "finish_reason": "stop"}
        self.send(200, f"data: {json.dumps({'choices': [choice]})}\n\ndata: [DONE]\n\n")


ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
