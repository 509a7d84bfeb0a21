import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { GridError, messageOf } from '#runtime/errors.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { rename } from '#runtime/os/rename.ts';
import { MACHINE_FOLDER, NODE_MAJOR, STATE_FOLDER } from '#runtime/programs/locations.js';

import { nodeFlags } from '../launcher/node-flags.js';

/**
 * A machine's service and command keep starting the Node of its join line. If that is too old for a release, the release fetches the Node
 * that it pins from the coordinator, and continues under it. This file and its imports therefore run under Node 24.
 */

/** The release that checks an update extends its time limit at each report (bin/service/check-agent.ts). */
const REPORT_MS = 5_000;
const isWindows = process.platform === 'win32';

export const pinnedNodeIn = (folder: string): string => path.join(folder, 'node', String(NODE_MAJOR), isWindows ? 'node.exe' : 'node');

async function install(node: string): Promise<void> {
  const { fetchPackages, newStagingFolder } = await import('#agent/engines/install-engine.ts');
  const { trustSystemAuthorities } = await import('#runtime/net/system-authorities.ts');
  const { syncFile } = await import('#runtime/os/durable-file.ts');
  const { lockedPackages, NODE_LOCKFILE } = await import('#runtime/release/locked-packages.ts');
  const [own] = lockedPackages(NODE_LOCKFILE, { os: process.platform, cpu: process.arch });
  if (own === undefined) throw new Error(`it has no package for ${process.platform}-${process.arch}`);
  const target = path.dirname(node);
  const staging = await newStagingFolder(path.dirname(target));
  process.stderr.write(`Installing Node ${NODE_MAJOR} from the grid (once) ...\n`);
  const report = setInterval(() => process.stderr.write('  still installing Node\n'), REPORT_MS);
  try {
    // The `fetch` of Node 24 cannot use undici's dispatcher, which checks the grid's pin.
    (await import('undici')).install();
    trustSystemAuthorities();
    await fetchPackages([own], path.join(staging, 'node_modules'), { stateFolder: STATE_FOLDER, signal: new AbortController().signal });
    const fetched = path.join(staging, own.folder, 'bin', path.basename(node));
    await syncFile(fetched);
    // It may need a newer system, or a library that this machine lacks.
    await promisify(execFile)(fetched, ['--version'], { windowsHide: true });
    // Another command may have installed it meanwhile.
    if (!existsSync(node)) await rename(path.dirname(fetched), target);
  } finally {
    clearInterval(report);
    await removeTree(staging);
  }
}

/** Runs this process's command under the pinned Node, and installs that if necessary. @throws GridError BAD_CONFIGURATION */
export async function runUnderPinnedNode(): Promise<void> {
  const problem = `this release needs Node ${NODE_MAJOR}`;
  if (MACHINE_FOLDER === null)
    throw new GridError('BAD_CONFIGURATION', `${problem}, and this is ${process.version}`, { fix: 'run a new login line' });
  const node = pinnedNodeIn(MACHINE_FOLDER);
  if (!existsSync(node)) {
    await install(node).catch((cause: unknown) => {
      // The operator of an update sees only the first line.
      const reason = messageOf(cause).trim().split('\n').at(-1);
      throw new GridError('BAD_CONFIGURATION', `${problem}, which could not be installed: ${reason}`, {
        fix: 'correct that and update again, or run a new join line on this machine',
        cause,
      });
    });
  }
  const args = [...nodeFlags(process.argv.slice(2), NODE_MAJOR), ...process.argv.slice(1)];
  if (!isWindows) process.execve?.(node, [node, ...args]);
  // The console sends its events to the child too.
  for (const signal of ['SIGINT', 'SIGHUP', 'SIGBREAK']) process.on(signal, () => {});
  const [code] = await once(spawn(node, args, { stdio: 'inherit' }), 'exit');
  process.exitCode = typeof code === 'number' ? code : 1;
}
