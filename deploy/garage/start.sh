# Runs a single Garage node, and creates its layout, key and bucket if they do not exist.
set -eu
garage server &
server=$!
trap 'kill "$server" 2> /dev/null && wait "$server"' EXIT
trap 'exit 0' INT TERM

until garage status > /dev/null 2>&1; do
  kill -0 "$server"
  sleep 1
done
if garage status | grep -q 'NO ROLE ASSIGNED'; then
  # With one node the capacity is only a weight, not a limit.
  garage layout assign --zone local --capacity 100G "$(garage node id --quiet | cut -d@ -f1)"
  garage layout apply --version 1
fi
garage key info "$S3_ACCESS_KEY_ID" > /dev/null 2>&1 || garage key import --yes "$S3_ACCESS_KEY_ID" "$S3_SECRET_ACCESS_KEY" > /dev/null
garage bucket info corpgrid > /dev/null 2>&1 || garage bucket create corpgrid
garage bucket allow --read --write --owner corpgrid --key "$S3_ACCESS_KEY_ID"
wait "$server"
