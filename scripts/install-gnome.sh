#!/usr/bin/env bash
# Unpacks Debian's GNOME session, polkit and NetworkManager into a folder, with the libraries that this machine lacks. Installing them would
# start services. tests/support/platforms/gnome-desktop.sh mounts the folder over /usr in its own namespaces.
set -euo pipefail
[ ! -e "$1/complete" ] || exit 0
mkdir -p "$1" && cd "$1"
apt-get install --simulate --no-install-recommends gnome-session-bin gnome-settings-daemon gnome-shell gjs dbus systemd polkitd network-manager xvfb xdotool |
  awk '/^Inst/ { print $2 }' | xargs --no-run-if-empty apt-get download -q
mkdir -p usr/bin usr/sbin usr/lib etc
ln -sfn -t . usr/bin usr/sbin usr/lib
find . -maxdepth 1 -name '*.deb' | while read -r package; do
  dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink
  rm "$package"
done
touch complete
