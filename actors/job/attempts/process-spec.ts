import type { ProcessSpec } from '#contract/agent/agent-link.ts';
import { DEFAULT_IDLE_SECONDS } from '#contract/exec/session.ts';
import { settingFilesIn } from '#contract/environments/capture.ts';
import { CMD_FIX } from '#contract/jobs/cmd-line.ts';
import { bundlesOf } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { systemsOf } from '#contract/jobs/job-systems.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { parametersOf, shardCommandOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import type { Body, ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { usesCountedResources } from '#contract/jobs/requirements.ts';

/** Adds a signed URL to an object. */
export type Address = (object: ObjectRef) => Promise<Body>;

interface Addressing {
  readonly address: Address;
  readonly addressBundle: (bundle: Bundle) => Promise<ProcessSpec['bundles'][number]>;
}

export function inlineBody(bytes: Uint8Array): Body {
  return { sha256: sha256Hex(bytes), size: bytes.length, bytes };
}

/** The input bytes of a table row: a range of a pack, which is an object that joins many small files. */
export async function rowBody(spec: JobSpec, { data }: TableRow, address: Address): Promise<Body | null> {
  const pack = data && 'table' in spec.shards ? spec.shards.table.packs[data.pack] : undefined;
  if (data === undefined || pack === undefined) return null;
  const { sha256, size, offset } = data;
  const { get } = await address(pack);
  const range = size === pack.size ? {} : { range: `bytes=${offset}-${offset + size - 1}` };
  return { sha256, size, ...(get && { get: { ...get, headers: { ...get.headers, ...range } } }) };
}

/** How one map shard of a process job runs. `row` is its row if the job has a table. */
export async function processSpecOf(
  spec: JobSpec,
  index: number,
  row: TableRow | null,
  { address, addressBundle }: Addressing,
  tenant: string,
): Promise<ProcessSpec> {
  const { shards, builtEnvironment: built, okExitCodes = [0], resources = {} } = spec;
  const { argv, env, outputs, refusal } = shardCommandOf(spec, index, row);
  // The names of files from another job or a bucket were not known at the submission.
  if (refusal !== undefined) throw new GridError('BAD_SPEC', refusal, { fix: CMD_FIX });
  // Windows takes a backslash for a separator.
  if (row?.path?.split(/[\\/]/).includes('..') === true && systemsOf(spec)?.includes('win32') === true)
    throw new GridError('BAD_SPEC', `on Windows, ${JSON.stringify(row.path)} would leave the working directory`, { fix: 'rename it' });
  const all = spec.received?.times?.all;
  const times = all ?? spec.fileTimes;
  const listed = {
    bundles: (all ? bundlesOf(spec) : spec.bundles)?.length ?? 0,
    own: 'table' in shards && (all !== undefined || spec.received?.each === undefined),
  };
  const settingFiles = settingFilesIn(spec.env);
  const order: ProcessSpec = {
    ...(spec.run !== undefined && { argv }),
    env,
    bundles: await Promise.all(bundlesOf(spec).map(addressBundle)),
    ...(times && { fileTimes: { body: await address(times), ...listed } }),
    ...(settingFiles && { settingFiles: await address(settingFiles) }),
    ...(built && { environment: { id: built.id, archive: await address(built.archive), tenant } }),
    ...(spec.build && { build: spec.build }),
    ...(outputs && { outputs }),
    ...(spec.changes && { changes: true }),
    ...(spec.publish && { session: { idleSeconds: spec.idleStopSeconds ?? DEFAULT_IDLE_SECONDS } }),
    ...(spec.server && { server: spec.server.order }),
    ...(spec.worker && {
      worker: {
        ...spec.worker,
        // An idle worker would keep a licence that no attempt is counted for.
        ...(usesCountedResources(spec) && { idleSeconds: 0 }),
        ...(spec.workerGroup && { group: spec.workerGroup }),
        sharedBundles: bundlesOf(spec).length,
        values: [...parametersOf(spec, index, row)],
      },
    }),
    okExitCodes,
    cores: resources.cores ?? 1,
    gpus: resources.gpu?.count ?? 0,
  };
  const fileSet = 'inputs' in shards && shards.extract === true ? shards.inputs[index] : undefined;
  if (fileSet !== undefined) return { ...order, fileSet: await address(fileSet) };
  if (row?.path === undefined || !('table' in shards) || shards.table.placeFiles !== true) return order;
  const body = (await rowBody(spec, row, address)) ?? inlineBody(new Uint8Array());
  const { path, executable = false, mode, folderModes, links } = row;
  const linked = { ...order, ...(links && { links }) };
  if (row.extract === true) return { ...linked, fileSet: body };
  return { ...linked, file: { path, executable, ...(mode !== undefined && { mode }), ...(folderModes && { folderModes }), body } };
}
