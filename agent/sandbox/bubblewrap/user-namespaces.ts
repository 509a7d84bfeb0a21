import { readKernelFile } from '#runtime/os/processes.ts';

/** Ubuntu 24.04 and later set this to 1: a program of an ordinary user then needs an AppArmor profile to create a user namespace. */
const RESTRICTION = '/proc/sys/kernel/apparmor_restrict_unprivileged_userns';
const PROFILE_FILE = '/etc/apparmor.d/corpgrid-bwrap';
/** Needs no quoting for the shell, and is no pattern for AppArmor. */
const PLAIN_PATH = /^[\w./+-]+$/;

/**
 * What lets this bubblewrap create user namespaces. Ubuntu's own profile, `bwrap-userns-restrict`, covers only /usr/bin/bwrap.
 *
 * @param bubblewrap its real path, because AppArmor resolves links
 */
export function userNamespaceFix(bubblewrap: string, isRestricted = readKernelFile(RESTRICTION).trim() === '1'): string {
  if (!isRestricted) return 'allow bubblewrap to create user namespaces, as docs/sandbox.md describes';
  if (!PLAIN_PATH.test(bubblewrap)) return `load an AppArmor profile that grants userns to ${bubblewrap}, as docs/sandbox.md describes`;
  const profile = `abi <abi/4.0>, profile corpgrid-bwrap ${bubblewrap} flags=(unconfined) { userns, }`;
  return `let AppArmor allow it user namespaces: \`echo '${profile}' | sudo tee ${PROFILE_FILE} && sudo apparmor_parser -r ${PROFILE_FILE}\``;
}
