#!/usr/bin/env bash
# Runs logind, polkit, NetworkManager and a GNOME session of the user `ann` on private buses, until its input ends.
# usage: unshare --mount --net --ipc --uts --pid --fork --kill-child --mount-proc gnome-desktop.sh FOLDER NODE, with the FOLDER of scripts/install-gnome.sh
# Nothing here can suspend the machine: /sys is replaced, and the service manager is a double.
set -eu
[ $$ = 1 ]
export PATH=/usr/sbin:/usr/bin
for folder in /run /sys /var; do mount -t tmpfs -o mode=755 none $folder; done
# The clone may be in a folder that other users cannot enter.
mkdir /run/clone
mount --rbind "$(dirname "$0")/../../.." /run/clone
mkdir /run/node
mount --bind "$(dirname "$2")/.." /run/node
for name in usr etc; do
  mkdir -p /run/$name/{upper,work}
  mount -t overlay -o "lowerdir=$1/$name:/$name,upperdir=/run/$name/upper,workdir=/run/$name/work" none /$name
done
cp /run/clone/deploy/debian/polkit.rules /usr/share/polkit-1/rules.d/60-corpgrid-agent.rules
# polkit finds a session by its cgroup, which is missing here. These are the default rights of an active session.
cat >/usr/share/polkit-1/rules.d/70-ann.rules <<'END'
polkit.addRule(function (action, subject) {
  if (subject.user == "ann" && /login1.(suspend$|inhibit-)/.test(action.id)) return polkit.Result.YES;
});
END
mkdir /run/dev
cp -a /dev/{null,zero,random,urandom} /run/dev
mount --bind /run/dev /dev
mount -t tmpfs none /tmp
ln -s /run /var/run
mkdir -p /run/dbus /run/systemd/{system,sessions,users,seats,machines} /sys/class /sys/power /sys/fs/cgroup /var/lib /dev/shm
mount -t cgroup2 -o ro none /sys/fs/cgroup
echo mem >/sys/power/state
dbus-uuidgen >/etc/machine-id
for user in messagebus polkitd corpgrid-agent; do id $user || useradd -l --system --user-group $user; done >&2
useradd -l --uid 4321 --home-dir /run/user/4321 ann
install -d -o ann -m 700 /run/user/4321
cat >/usr/share/glib-2.0/schemas/99.gschema.override <<END
[org.gnome.desktop.interface]
enable-animations=false
[org.gnome.shell]
welcome-dialog-last-shown-version='999'
END
glib-compile-schemas /usr/share/glib-2.0/schemas
find /etc/xdg/autostart /usr/share/dbus-1/system-services -type f ! -name "*SettingsDaemon.Power*" -delete
find /usr/share/dbus-1/services -type f ! -name '*dconf*' ! -name '*ScreenSaver*' -delete
# Without a cgroup of the session, the shell finds it only through this variable, which gnome-session removes.
sed -i 's/^Exec=/&env XDG_SESSION_ID=1 /' /usr/share/applications/org.gnome.Shell.desktop
printf '[GNOME Session]\nName=Test\nRequiredComponents=org.gnome.Shell;org.gnome.SettingsDaemon.Power;\n' |
  install -D /proc/self/fd/0 /usr/share/gnome-session/sessions/test.session

# logind creates a session only through the service manager, but restores one from its files.
mkfifo /run/systemd/sessions/1.ref
exec 3<>/run/systemd/sessions/1.ref
printf '%s\n' NAME=ann STATE=active DISPLAY=1 >/run/systemd/users/4321
printf '%s\n' UID=4321 USER=ann ACTIVE=1 STATE=active IS_DISPLAY=1 TYPE=x11 CLASS=user SEAT=seat0 SCOPE=session-1.scope DISPLAY=:0 FIFO=/run/systemd/sessions/1.ref >/run/systemd/sessions/1
cat >/usr/share/dbus-1/system.d/doubles.conf <<END
<busconfig><policy context="default"><allow own="org.gnome.DisplayManager"/><allow send_destination="org.gnome.DisplayManager"/></policy></busconfig>
END
dbus-daemon --system --fork
# The service manager prints the units that it is asked for. GNOME locks the screen only if a display manager states its version.
gjs -c '
  const { Gio, GLib } = imports.gi;
  const text = (name) => `<property name="${name}" type="s" access="read"/>`;
  const start = `<method name="StartUnit"><arg type="s"/><arg type="s"/></method>`;
  globalThis.objects = [
    ["/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager", start, { StartUnit(unit) { print(unit); throw new Error("a double"); } }],
    ["/org/freedesktop/systemd1/unit/suspend_2etarget", "org.freedesktop.systemd1.Unit", text("LoadState"), { LoadState: "loaded" }],
    ["/org/gnome/DisplayManager/Manager", "org.gnome.DisplayManager.Manager", text("Version"), { Version: "43.0" }],
  ].map(([path, name, members, code]) => {
    const object = Gio.DBusExportedObject.wrapJSObject(`<node><interface name="${name}">${members}</interface></node>`, code);
    object.export(Gio.DBus.system, path);
    return object;
  });
  for (const name of ["org.gnome.DisplayManager", "org.freedesktop.systemd1"]) Gio.DBus.system.own_name(name, 0, null, null);
  new GLib.MainLoop(null, false).run();' >>/run/units.log &
gdbus wait --system --timeout 20 org.freedesktop.systemd1
/usr/lib/systemd/systemd-logind >&2 &
gdbus wait --system --timeout 20 org.freedesktop.login1
loginctl activate 1
/usr/lib/polkit-1/polkitd >&2 &
NetworkManager --no-daemon >&2 &
Xvfb :0 -screen 0 640x480x24 -ac >&2 &

cat >/usr/bin/as-ann <<'END'
#!/bin/sh
exec setpriv --reuid ann --regid ann --clear-groups env -i PATH=/usr/bin HOME=/run/user/4321 XDG_RUNTIME_DIR=/run/user/4321 DISPLAY=:0 LANG=C.UTF-8 \
  XDG_SESSION_ID=1 XDG_SESSION_TYPE=x11 XDG_CURRENT_DESKTOP=GNOME DBUS_SESSION_BUS_ADDRESS=unix:path=/run/user/4321/bus "$@"
END
chmod +x /usr/bin/as-ann
until [ -e /tmp/.X11-unix/X0 ]; do sleep 0.1; done
as-ann dbus-daemon --session --fork --address unix:path=/run/user/4321/bus
as-ann /usr/libexec/gnome-session-binary --builtin --disable-acceleration-check --session test >>/run/gnome.log 2>&1 &
as-ann gdbus wait --session --timeout 90 org.gnome.SettingsDaemon.Power
echo ready
read -r _
