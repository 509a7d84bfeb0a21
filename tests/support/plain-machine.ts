import { execFileSync } from 'node:child_process';
import { copyFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { shellWord } from '#runtime/os/shell-word.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

import { openShell, type Shell } from './shell.ts';

/** A minimal Debian with only Node, npm, git, Python with `venv` and the README's Python, and without package lists. Making and entering it needs root. */

/** Debian 13 has only apt's packages. Debian 12 ships Node 18, so it gets conda-forge's Node 20.17, the oldest that the launcher supports. */
type Release = 'bookworm' | 'trixie';

const AUTHORITIES = '/etc/ssl/certs/ca-certificates.crt';
/** How this machine reaches the package sources and the model hub. */
const INHERITED = /^((https?|no)_proxy|HF_ENDPOINT|CONDA_CHANNEL_ALIAS|PIP_INDEX_URL|npm_config_registry)$/i;
const FILES = ['/etc/resolv.conf', '/etc/hosts', AUTHORITIES];
const HOMES = { user: '/home/user', root: '/root' };

/** A user namespace cannot be created inside a chroot, so the root is changed with pivot_root. */
const CHANGE_ROOT = `
set -e
mount --rbind "$0" "$0" && cd "$0"
mount -t proc proc proc && mount --rbind /dev dev && mount --rbind /sys sys
pivot_root . mnt && cd / && umount -l /mnt`;
/** The first shell reaps orphans. */
const ENTER = `${CHANGE_ROOT}
set +e
"$@"
exit`;

const run = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: 'utf8', maxBuffer: 1 << 26 });

/** Installs a package of conda-forge into `folder`. */
export function installFromConda(folder: string, spec: string): void {
  run('micromamba', 'create', '-qy', '--always-copy', '-p', folder, '--override-channels', '-c', 'conda-forge', spec);
}

function buildBase(base: string, release: Release): void {
  rmSync(base, { recursive: true, force: true });
  run('debootstrap', '--variant=minbase', '--include=ca-certificates,git,libatomic1,python3,python3-venv', release, base);
  if (release === 'trixie') {
    // debootstrap cannot resolve the virtual packages that npm depends on.
    run('chroot', base, 'sh', '-c', 'apt-get update && apt-get install -y --no-install-recommends nodejs npm curl 2>&1');
  } else {
    installFromConda(`${base}/opt/node`, 'nodejs=20.17');
    for (const name of ['node', 'npm']) symlinkSync(`/opt/node/bin/${name}`, `${base}/usr/local/bin/${name}`);
  }
  installFromConda(`${base}/opt/python`, 'python=3.15');
  symlinkSync('/opt/python/bin/python3.15', `${base}/usr/local/bin/python3.15`);
  copyFileSync(AUTHORITIES, `${base}/opt/python/ssl/cacert.pem`);
  run('useradd', '--root', base, '--create-home', '--uid', '1000', 'user');
  run('sh', '-c', 'rm -r "$0"/var/lib/apt/lists/* "$0"/var/cache/apt/archives/*.deb', base);
  writeFileSync(`${base}.complete`, '');
}

/** The folder of the unchanged system, which is made at the first call. */
export function plainDebian(release: Release = 'bookworm'): string {
  const base = path.join(CACHE_FOLDER, `plain-${release}-3`);
  if (!existsSync(`${base}.complete`)) buildBase(base, release);
  return base;
}

export function createPlainMachine(release?: Release) {
  const base = plainDebian(release);
  const root = mkdtempSync(`${base}-`);
  run('cp', '-a', `${base}/.`, root);
  for (const file of FILES) copyFileSync(file, path.join(root, file));
  const clone = path.join(root, HOMES.user, 'corpgrid');
  mkdirSync(clone);
  // The files of the working tree, which may have changes that are not committed.
  run('sh', '-c', 'cd "$0" && git ls-files -z | tar -c --null --ignore-failed-read -T - | tar -x -C "$1"', ROOT, clone);
  run('chown', '-R', '1000:1000', clone);
  const shells: Shell[] = [];

  /** A shell of that user in the folder `corpgrid` of their home. Its processes end with it. */
  function login(user: keyof typeof HOMES): Shell {
    const inherited = Object.entries(process.env).filter(([name]) => INHERITED.test(name));
    const env = { ...Object.fromEntries(inherited), NODE_EXTRA_CA_CERTS: AUTHORITIES, LANG: 'C.UTF-8', HOME: HOMES[user], USER: user };
    const id = user === 'root' ? '0' : '1000';
    const bash = [
      'setpriv',
      '--reuid',
      id,
      '--regid',
      id,
      '--clear-groups',
      'env',
      '-C',
      `${HOMES[user]}/corpgrid`,
      'PATH=/usr/local/bin:/usr/bin:/bin',
      'bash',
    ];
    const isolated = ['--mount', '--pid', '--fork', '--kill-child', 'bash', '-c', ENTER, root, ...bash];
    const shell = openShell('/', { ...env, PATH: '/usr/sbin:/usr/bin:/sbin:/bin' }, ['unshare', ...isolated]);
    shells.push(shell);
    return shell;
  }

  /** Starts a test grid's agent in this system, which then also has this checkout, its Node, its bubblewrap and the grid's folder. */
  function agentWrapper(gridFolder: string): string[] {
    copyFileSync(run('sh', '-c', 'command -v bwrap').trim(), path.join(root, 'usr/bin/bwrap'));
    cpSync(process.execPath, path.join(root, process.execPath));
    // conda-forge's Node has its libraries beside it.
    const libraries = [path.resolve(process.execPath, '../../lib')].filter((folder) => !folder.startsWith('/usr/'));
    const mounts = [ROOT, gridFolder, ...libraries].map(shellWord).map((folder) => `mount --mkdir --bind ${folder} "$0"${folder}`);
    return ['unshare', '--mount', 'bash', '-ec', [...mounts, CHANGE_ROOT, 'exec "$@"'].join('\n'), root];
  }

  return {
    agentWrapper,
    root,
    clone,
    login,
    async end(): Promise<void> {
      await Promise.all(shells.map((shell) => shell.end()));
      rmSync(root, { recursive: true, force: true });
    },
  };
}
