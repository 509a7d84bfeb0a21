import { existsSync } from 'node:fs';

import { readKernelFile } from '#runtime/os/processes.ts';

import type { SandboxProblem } from '../sandbox-problem.ts';

const PROFILE = '/etc/apparmor.d/bwrap-userns-restrict';
const SHIPPED_PROFILE = '/usr/share/apparmor/extra-profiles/bwrap-userns-restrict';
const SETTINGS_FILE = '/etc/sysctl.d/90-corpgrid.conf';
/** Each forbids user namespaces at 0. The second is Debian's own. */
const SWITCHES = { 'user.max_user_namespaces': 15_000, 'kernel.unprivileged_userns_clone': 1 };

const readSetting = (name: string): string => readKernelFile(`/proc/sys/${name.replace('.', '/')}`).trim();

const APPARMOR_SWITCH = 'kernel.apparmor_restrict_unprivileged_userns';

/** Each lifts the engine's seccomp filter and its masks over /proc. Docker also has an AppArmor profile that forbids mounts. */
const CONTAINER_OPTIONS = {
  Docker: '--init --security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined',
  Podman: "--init --security-opt seccomp=unconfined --security-opt 'unmask=/proc/*'",
  Kubernetes: 'hostUsers: false, procMount: Unmasked, seccompProfile: {type: Unconfined}, appArmorProfile: {type: Unconfined}',
};
type Engine = keyof typeof CONTAINER_OPTIONS;

/** The engines whose options to name: Docker and Podman in a container of another kind, and none outside a container. */
export function containerEngines(exists: (file: string) => boolean = existsSync, env = process.env): Engine[] {
  if (env['KUBERNETES_SERVICE_HOST'] !== undefined) return ['Kubernetes'];
  if (exists('/run/.containerenv')) return ['Podman'];
  if (exists('/.dockerenv')) return ['Docker'];
  return env['container'] === undefined ? [] : ['Docker', 'Podman'];
}

/**
 * The fix if NVIDIA's container runtime has covered a part of /proc, which no option of an engine undoes. Linux gives a sandbox a new /proc
 * only if the container has an uncovered one. That may be anywhere, also in a folder that the agent cannot enter.
 */
export function coveredProcFix(mounts = readKernelFile('/proc/self/mounts'), engines = containerEngines()): string | undefined {
  const covered = /^\S+ (\/proc\/driver\S*)/m.exec(mounts)?.[1];
  if (covered === undefined || /^\S+ (?!\/proc[ /])\S+ proc rw/m.test(mounts)) return undefined;
  const how = engines.includes('Kubernetes')
    ? 'mount the hostPath /proc at /root/proc (in the chart, `--set agents.hostProc=true`)'
    : 'add `-v /proc:/root/proc` to the container’s options';
  return `the mount on ${covered} keeps the sandbox from getting its own /proc: ${how} and run the agent as an ordinary user, or use \`--sandbox own\` in a pool of one tenant`;
}

/**
 * Why nothing may run in bubblewrap on this machine, and the command that allows it.
 *
 * From Ubuntu 24.04, a program needs an AppArmor profile to use a user namespace. The command loads Ubuntu's own. That covers only
 * /usr/bin/bwrap, which belongs to root, and passes no right on to the programs in a sandbox. A profile for the copy in CorpGrid's cache
 * would give the right to whatever the user puts there.
 */
export function userNamespaceFix(
  read = readSetting,
  hasProfile = existsSync(PROFILE),
  engines = containerEngines(),
): Required<Omit<SandboxProblem, 'reason'>> {
  const off = Object.entries(SWITCHES).flatMap(([name, value]) => (read(name) === '0' ? [`${name}=${value}`] : []));
  if (engines.length > 0) {
    // A container reads the switches of its host, and cannot change them.
    const ofHost = read(APPARMOR_SWITCH) === '1' ? [...off, `${APPARMOR_SWITCH}=0`] : off;
    const host = ofHost.length === 0 ? '' : `, and allow user namespaces on its whole host: \`sudo sysctl ${ofHost.join(' ')}\``;
    const options = engines.map((engine) => `${engine}’s options \`${CONTAINER_OPTIONS[engine]}\``).join(' or ');
    const takesProfile = engines.includes('Kubernetes') && off.length === 0 && ofHost.length > 0;
    const profile = takesProfile ? ', or only for this pod with the chart’s `agents.appArmorProfile`' : '';
    return { obstacle: 'forbidden', fix: `start this container with ${options}${host}${profile}` };
  }
  if (off.length > 0) {
    const command = `printf '%s\\n' ${off.join(' ')} | sudo tee ${SETTINGS_FILE} && sudo sysctl -p ${SETTINGS_FILE}`;
    return { obstacle: 'forbidden', fix: `allow user namespaces: \`${command}\`` };
  }
  if (read(APPARMOR_SWITCH) !== '1')
    return { obstacle: 'selfTest', fix: 'allow bubblewrap to create user namespaces, as docs/operate/troubleshooting.md describes' };
  const install = hasProfile
    ? 'sudo apt-get install -y bubblewrap'
    : `sudo apt-get install -y bubblewrap apparmor-profiles && sudo install -m 644 ${SHIPPED_PROFILE} ${PROFILE}`;
  // The package lists of a new machine are missing or name replaced versions. An update fails if any one source does.
  const command = `sudo apt-get update; ${install} && sudo apparmor_parser -r ${PROFILE}`;
  return { obstacle: 'forbidden', fix: `let AppArmor allow the sandbox: \`${command}\`` };
}
