import { CAPTURE_VARIABLE, settingFilesIn } from '../environments/capture.ts';
import type { ObjectRef } from '../primitives.ts';
import type { JobSpec } from './job-spec.ts';

/** An object that a request refers to. */
export interface NamedObject {
  /** The field that names the object, such as `shards.inputs[3]`. */
  readonly path: string;
  readonly ref: ObjectRef;
}

/** Every object that a spec names. A submission checks the ownership of exactly these, so each new object field must be listed below. */
export function objectsOfSpec(spec: JobSpec): NamedObject[] {
  return [...sharedObjectsOf(spec), ...shardInputsOf(spec)];
}

/** The objects that only some shards need. */
export function shardInputsOf({ shards }: JobSpec): NamedObject[] {
  if ('inputs' in shards) return shards.inputs.map((ref, i) => ({ path: `shards.inputs[${i}]`, ref }));
  return 'table' in shards ? shards.table.packs.map((ref, i) => ({ path: `shards.table.packs[${i}]`, ref })) : [];
}

/** The objects that the job needs as a whole. */
export function sharedObjectsOf(spec: JobSpec): NamedObject[] {
  const named: NamedObject[] = spec.module === undefined ? [] : [{ path: 'module', ref: spec.module }];
  if (spec.merge) named.push({ path: 'merge.module', ref: spec.merge.module });
  if (spec.stdin) named.push({ path: 'stdin', ref: spec.stdin });
  if (spec.fileTimes) named.push({ path: 'fileTimes', ref: spec.fileTimes });
  const settingFiles = settingFilesIn(spec.env);
  if (settingFiles) named.push({ path: `env.${CAPTURE_VARIABLE}`, ref: settingFiles });
  if ('table' in spec.shards) named.push({ path: 'shards.table.object', ref: spec.shards.table.object });
  for (const [i, { object, parts }] of (spec.bundles ?? []).entries()) {
    if (parts === undefined) named.push({ path: `bundles[${i}].object`, ref: object });
    else named.push(...parts.map(({ sha256, size }, n) => ({ path: `bundles[${i}].parts[${n}]`, ref: { sha256, size } })));
  }
  for (const [i, { object }] of (spec.received?.bundles ?? []).entries())
    named.push({ path: `received.bundles[${i}].object`, ref: object });
  for (const [i, { object, parts }] of (spec.received?.uploaded ?? []).entries())
    if (parts === undefined) named.push({ path: `received.uploaded[${i}].object`, ref: object });
  if (spec.received?.imported) named.push({ path: 'received.imported', ref: spec.received.imported });
  for (const [name, ref] of Object.entries(spec.received?.times ?? {})) named.push({ path: `received.times.${name}`, ref });
  if (spec.builtEnvironment) named.push({ path: 'builtEnvironment.archive', ref: spec.builtEnvironment.archive });
  return named;
}
