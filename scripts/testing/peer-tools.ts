import type { Tool } from './tool.ts';

/** The baselines of benchmarks. */
export const PEERS: readonly Tool[] = [
  { name: 'rsync', check: 'rsync --version', recipe: { apt: 'rsync' } },
  { name: 'parallel', check: 'parallel --version', recipe: { apt: 'parallel' } },
  {
    name: 'sshd',
    check: 'ssh -V && test -x "${CORPGRID_SSHD:-/usr/sbin/sshd}" && (test "$(id -u)" != 0 || id sshd)',
    variable: ['CORPGRID_SSHD', 'usr/sbin/sshd'],
    recipe: {
      apt: 'openssh-client libwrap0',
      unpack: 'openssh-server',
      // As root, sshd needs the account for privilege separation that Debian's package would create.
      script: 'test "$(id -u)" != 0 || id sshd || useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd',
    },
  },
];
