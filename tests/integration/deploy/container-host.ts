import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { expect, vi } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

import { configurePodman } from './images.ts';
import { background, CLI, sh, type Variables, writeScript } from './steps.ts';

export const HOST = '192.0.2.1';
export const GRID_URL = `https://${HOST}:7070`;
export const PATIENT = { timeout: 120_000, interval: 1_000 };
const SCRIPT = path.join(import.meta.dirname, 'container-host.sh');

/**
 * A machine for container engines, at the address `HOST` and without any route out. It has its own processes, mounts and cgroups, and
 * cannot change the kernel's global settings. Its PATH has `corpgrid`, `podman` and the folders in `programs`.
 */
export async function startContainerHost(programs: readonly string[]) {
  const folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-host-'));
  // A pod with a user namespace must reach its volumes.
  chmodSync(folder, 0o711);
  writeScript(folder, 'corpgrid', `exec ${CLI} "$@"`);
  configurePodman(folder);
  writeFileSync(path.join(folder, 'config.json'), '{}');
  const env = {
    ROOT,
    HOME: folder,
    PATH: [folder, ...programs, process.env['PATH']].join(':'),
    DOCKER_HOST: `unix://${folder}/engine.socket`,
    DOCKER_CONFIG: folder,
    KUBECONFIG: `${folder}/kubeconfig`,
  };
  const init = background([SCRIPT, 'start', HOST], { cwd: folder });
  await vi.waitFor(() => expect(init.output()).toMatch(/^ready$/m), 30_000);
  const run = (script: string, more: Variables = {}): Promise<string> =>
    sh(`${SCRIPT} enter ${init.pid}`, folder, { ...env, ...more, SCRIPT: script });

  return {
    folder,
    run,
    /** The daemon runs until the host ends, and writes to NAME.log. Line breaks in the command count as spaces. */
    startDaemon: (name: string, command: string): Promise<string> => run(`(${command.replaceAll('\n', ' ')}) >${name}.log 2>&1 &`),
    /** Repeats the script until it succeeds. */
    waitFor: (script: string): Promise<string> => vi.waitFor(() => run(`${script} || { tail -n 5 ./*.log; false; }`), PATIENT),
    async end(): Promise<void> {
      await init.stop('SIGKILL');
      await vi.waitFor(() => sh(`${SCRIPT} remove`, folder), PATIENT);
      rmSync(folder, { recursive: true });
    },
  };
}
export type ContainerHost = Awaited<ReturnType<typeof startContainerHost>>;
