import { realpathSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { DEFAULT_TURN_SECONDS } from '#contract/deployments/limits.ts';

import type { PackedJob } from '../client/pack-job.ts';
import { moduleFiles } from '../workers/module-files.ts';
import { javaScriptOf, packModule } from '../workers/pack-workers.ts';
import type { DeployOptions } from './deployments.ts';

const ROOT = realpathSync(fileURLToPath(new URL('../..', import.meta.url)));
const PROGRAM = fileURLToPath(new URL('./entity-worker.main.ts', import.meta.url));
const MANIFEST = { type: 'module', imports: { '#runtime/*': './runtime/*', '#contract/*': './contract/*' } };

const placeOf = (file: string): string => path.relative(ROOT, file).replaceAll(path.sep, '/').replace(/\.ts$/, '.js');

/** Turns the options of a deployment into the spec of its workers' jobs. @throws like `packDefinition` */
export async function packDeployment({
  name,
  anyPool: _anyPool,
  retryForSeconds: _retryForSeconds,
  skipTrial: _skipTrial,
  reset: _reset,
  onInherited: _onInherited,
  onWaiting: _onWaiting,
  limits,
  ...options
}: DeployOptions): Promise<PackedJob> {
  const entry = realpathSync(PROGRAM);
  const files = new Map<string, Uint8Array>([['package.json', Buffer.from(JSON.stringify(MANIFEST))]]);
  for (const file of moduleFiles(entry).files.keys()) if (!file.endsWith('.json')) files.set(placeOf(file), await javaScriptOf(file));
  const program = {
    files,
    entry: placeOf(entry),
    args: [],
    options: ['name', 'anyPool', 'retryForSeconds', 'skipTrial', 'reset', 'onInherited', 'onWaiting'],
    provides: 'corpgrid',
  };
  return packModule({ ...options, limits: { timeoutSeconds: DEFAULT_TURN_SECONDS, ...limits } }, name, program);
}
