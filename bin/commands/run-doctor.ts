import path from 'node:path';

import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { look, type Finding } from '#bin/doctor/finding.ts';
import { judgeNode } from '#bin/doctor/judgements.ts';
import {
  lookAtDisk,
  lookAtFolder,
  lookAtGpus,
  lookAtKernels,
  lookAtKey,
  lookAtLlama,
  lookAtPort,
  lookAtSandbox,
} from '#bin/doctor/machine.ts';
import { lookAtDatabase, lookAtDatabaseClock, lookAtGrid, lookAtObjects, lookAtRedis } from '#bin/doctor/servers.ts';
import { EXIT, say, sayJson } from '#bin/terminal/print.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { checkGridUrls } from '#sdk/client/grid-client.ts';

import { bringBubblewrap } from './bring-bubblewrap.ts';
import { connectionOf, parseWhole } from './settings.ts';

export interface DoctorOptions {
  readonly data: string;
  readonly state: string;
  readonly listen: string;
  readonly port: string;
  readonly url?: string;
  readonly pin?: string;
  readonly json?: boolean;
}

/** Runs every check in the order in which a start depends on them. The exit code is 1 if a check failed. */
export async function runDoctor(options: DoctorOptions): Promise<void> {
  const [data, state] = [path.resolve(options.data), path.resolve(options.state)];
  const port = parseWhole(options.port, '--port', 1, 65_535);
  const connection = connectionOf(options);
  const urls = checkGridUrls(connection.url);
  pinOrigins(urls, connection.pin);
  const env = process.env;
  const grids = urls.map((url) => lookAtGrid(url));
  const sandbox = findSandbox({ bring: bringBubblewrap });
  const gpus = lookAtGpus(env['CORPGRID_SYSTEM_ROOT']);
  const findings = await Promise.all([
    look('node', () => judgeNode(process.version)),
    look('data folder', () => lookAtFolder(data)),
    look('disk space', () => lookAtDisk(data)),
    look('grid key', () => lookAtKey(path.join(data, 'keys'), 'grid')),
    look('database', () => lookAtDatabase(env, data)),
    look('database clock', () => lookAtDatabaseClock(env, data)),
    look('redis', () => lookAtRedis(env)),
    look('object store', () => lookAtObjects(env, data)),
    look('port', () => lookAtPort(options.listen, port)),
    look('agent folder', () => lookAtFolder(state)),
    look('device key', () => lookAtKey(path.join(state, 'keys'), 'device')),
    look('local device key', () => lookAtKey(path.join(data, 'local-agent', 'keys'), 'device')),
    look('sandbox', async () => lookAtSandbox(await sandbox)),
    look('GPU kernels', async () => lookAtKernels(await sandbox)),
    look('model engine', () => lookAtLlama()),
    ...(await gpus).map(([check, verdict]) => look(check, () => verdict)),
    ...grids.flatMap((grid) => [look('grid', async () => (await grid)[0]), look('grid clock', async () => (await grid)[1])]),
  ]);
  const counts = { ok: 0, warn: 0, fail: 0 };
  for (const { state: found } of findings) counts[found] += 1;
  if (options.json === true) sayJson({ ...counts, findings });
  else sayFindings(findings, counts);
  process.exitCode = counts.fail > 0 ? EXIT.failed : EXIT.done;
}

function sayFindings(findings: readonly Finding[], counts: Readonly<Record<Finding['state'], number>>): void {
  const width = Math.max(...findings.map(({ check }) => check.length));
  for (const { check, state, detail, fix } of findings) {
    say(`${state.padEnd(4)}  ${check.padEnd(width)}  ${detail}`);
    if (fix !== undefined) say(`${' '.repeat(width + 8)}fix: ${fix}`);
  }
  say(`${counts.ok} ok, ${counts.warn} warnings, ${counts.fail} failed`);
}
