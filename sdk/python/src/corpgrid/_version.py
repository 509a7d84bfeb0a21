"""What this client tells the coordinator about itself. `npm run docs` copies the numbers from package.json and contract/level.ts."""

VERSION = "0.6.0"
LEVEL = 5

CLIENT_HEADERS = {"user-agent": f"corpgrid-python/{VERSION}", "x-corpgrid-level": str(LEVEL)}
"""A coordinator of another level refuses the request with CLIENT_OUTDATED."""
