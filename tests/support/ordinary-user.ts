import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { ROOT } from '#runtime/programs/locations.js';

import { openShell, type Shell } from './shell.ts';

const NOBODY = 65_534;
/** Variables that lead to the folders of the real user, or to this checkout. */
const PERSONAL = /^(npm_|XDG_|MAMBA_ROOT|CONDA_(?!EXE)|CORPGRID_|VITEST|NODE_(ENV|OPTIONS|COMPILE_CACHE|PATH)$|INIT_CWD$)/;

interface Call {
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
}

export interface OrdinaryUser {
  readonly home: string;
  start(command: readonly string[], call?: Call): ChildProcess;
  /** Returns the standard output. @throws with all output unless the exit code is 0 */
  run(command: readonly string[], call?: Call): Promise<string>;
  login(): Shell;
  /** Makes the user the owner of what the test has written to the home folder. */
  adoptFiles(): void;
  remove(): void;
}

/** A user with an empty home folder and the system's Node and npm. Under root it is `nobody`, and otherwise the current user. */
export function ordinaryUser(): OrdinaryUser {
  const home = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-home-')));
  const ids = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : undefined;
  const environment = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !PERSONAL.test(name))),
    HOME: home,
    PATH: (process.env['PATH'] ?? '')
      .split(path.delimiter)
      .filter((folder) => !folder.startsWith(ROOT))
      .join(path.delimiter),
    npm_config_registry: execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8', stdio: 'pipe' }).trim(),
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false',
  };
  const adoptFiles = (): void => void (ids && execFileSync('chown', ['-R', `${NOBODY}:${NOBODY}`, home]));
  adoptFiles();
  const start: OrdinaryUser['start'] = ([file = '', ...args], { cwd = home, env } = {}) =>
    spawn(file, args, { cwd, env: { ...environment, ...env }, stdio: ['ignore', 'pipe', 'pipe'], ...ids });
  return {
    home,
    start,
    async run(command, call) {
      const child = start(command, call);
      const [[code], stdout, stderr] = await Promise.all([
        once(child, 'close'),
        child.stdout && text(child.stdout),
        child.stderr && text(child.stderr),
      ]);
      if (code !== 0) throw new Error(`${command.join(' ')} exited with ${code}:\n${stdout}\n${stderr}`);
      return stdout ?? '';
    },
    login: () => openShell(home, environment, ids && ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups', 'bash']),
    adoptFiles,
    remove() {
      execFileSync('chmod', ['-R', 'u+w', home]);
      rmSync(home, { recursive: true });
    },
  };
}
