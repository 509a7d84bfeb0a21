#!/bin/sh
# Joins this machine to a CorpGrid grid or, with --code, installs the CLI and logs in. `corpgrid tokens create` and `corpgrid keys create`
# print the lines that run this script, with its SHA-256.
# It needs curl. It installs below the home folder only, and removes what it has downloaded if a step fails.
set -eu

fail() {
  printf 'corpgrid: %s\n' "$1" >&2
  exit "${2:-1}"
}

url='' pin='' token='' grid_key='' previous='' action=join what=agent files=join/files service=yes
for argument in "$@"; do
  case $previous in
    --url) url=${argument%%,*} ;;
    --pin) pin=$argument ;;
    --token) token=$argument ;;
    --code) token=$argument action=login what=CLI files=api/cli/files ;;
    --grid-key) grid_key=$argument ;;
  esac
  [ "$argument" != --no-service ] || service=no
  previous=$argument
done
if [ -z "$url" ] || [ -z "$token" ] || [ -z "$grid_key" ]; then fail 'run this script with the line from "corpgrid tokens create" or "corpgrid keys create"'; fi
[ -w "${HOME:-}" ] || fail "the home folder (HOME=${HOME:-}) is not writable"

# The installer checks this too, but only after the downloads.
if [ "$action $service $(uname -s)" = 'join yes Linux' ]; then
  scope=--user fix='log in as this user directly (not with su or sudo -u), or run this as root'
  [ "$(id -u)" != 0 ] || scope='' fix='use a machine that runs systemd'
  answer=$(systemctl ${scope:+"$scope"} show --property=Version 2>&1 </dev/null) || true
  case $answer in
    *Version=*) ;;
    *) fail "systemd cannot be reached: $answer
  $fix; or append --no-service to run the agent in the foreground" 2 ;;
  esac
fi

# Not in /tmp, which may forbid running programs.
staging=$(mktemp -d "$HOME/.corpgrid-join.XXXXXX")
trap 'rm -rf "$staging"' EXIT
trap 'exit 130' HUP INT TERM

# download NAME FILE. With a pin, curl checks the server's key in place of its certificate authority.
download() {
  status=$(curl --silent --show-error --globoff ${pin:+--insecure --pinnedpubkey "$pin"} --header "authorization: Bearer $token" \
    --create-dirs --output "$staging/$2" --write-out '%{http_code}' "$url/$files/$1") || fail "cannot download $2 from $url"
  [ "$status" = 200 ] || fail "$url refuses the download ($status): $(sed -n 's/.*"message":"\([^"]*\)".*/\1/p' "$staging/$2" | tr -d '[:cntrl:]')"
}

# verified HASH FILE, with a SHA-256 or a SHA-512 in hex.
verified() {
  download "$1" "$2"
  bits=$((${#1} * 4))
  found=$({ "sha${bits}sum" || shasum -a "$bits"; } <"$staging/$2" 2>/dev/null)
  [ "${found%% *}" = "$1" ] || fail "the download of $2 does not match its SHA-$bits"
}

# npm_node SHA512
npm_node() {
  verified "$1" node.tgz
  mkdir "$staging/node"
  tar -xzf "$staging/node.tgz" -C "$staging/node" --no-same-owner --strip-components=1 package/bin/node
}

verified '{{openerHash}}' 'open-package.mjs'

if node -e '{{nodeTest}}' </dev/null 2>/dev/null; then
  node=node
else
  echo 'Downloading Node ...' >&2
  platform=$(uname -sm)
  case $platform in
    # {{nodeCases}}
    *) fail "the grid has no Node for $platform: install Node {{nodeVersion}} or newer, and run the line again" ;;
  esac
  node=$staging/node/bin/node
  chmod +x "$node"
  "$node" -e '' </dev/null || fail "the grid's Node does not run here: install what it lacks (often libatomic1, or libatomic with dnf) or Node {{nodeVersion}}, and run the line again"
fi

echo "Downloading the $what ..." >&2
download agent agent.package
entry=$("$node" --no-warnings "$staging/open-package.mjs" "$staging/agent.package" "$grid_key" "$staging/release")
"$node" "$staging/release/$entry" "$action" --staging "$staging" "$@"

# With --no-service, the installer leaves the path of the command to run.
[ -f "$staging/foreground" ] || exit 0
command=$(cat "$staging/foreground")
rm -rf "$staging"
exec "$command" agent
