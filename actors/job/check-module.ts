import { SUBMIT_AGAIN } from '#actors/services/ownership/claim-objects.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { MODULE_RULES } from '#contract/jobs/module-rules.ts';
import type { ProgramArch } from '#contract/jobs/native-program.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';

import { deleteDamaged } from './damaged-object.ts';

type Stored = Pick<Objects, 'open' | 'head' | 'verify' | 'delete'>;

/**
 * Validates the job's modules and programs. Returns the spec with the platforms that the programs were built for.
 *
 * @throws GridError BAD_BUNDLE, BAD_SPEC, OBJECT_MISSING
 */
export async function checkModules(spec: JobSpec, objects: Stored): Promise<JobSpec> {
  const named = spec.module === undefined ? [] : [{ path: 'module', ref: spec.module }];
  if (spec.merge) named.push({ path: 'merge.module', ref: spec.merge.module });
  const rule = MODULE_RULES[spec.kind];
  let only: ProgramArch | undefined;
  for (const { path, ref } of named) {
    const verdict = rule.judge(await readStart(objects, { path, ref, ...rule }), spec.limits, spec.kernel?.languages);
    if (!verdict.ok) return refuse(objects, { path, ref, reason: verdict.reason, fix: verdict.fix ?? rule.fix });
    const arch = verdict.arch ?? null;
    if (arch === null) continue;
    const allowed: readonly ProgramArch[] = only === undefined ? (spec.constraints?.arch ?? [arch]) : [only];
    if (!allowed.includes(arch)) {
      throw new GridError('BAD_SPEC', `${path}: the program is for ${arch}, but the job runs only on ${allowed.join(', ')}`, {
        path: only === undefined ? 'constraints.arch' : path,
        fix: 'all programs of a job run on the same machines: build them for one architecture, and omit constraints.arch',
      });
    }
    only = arch;
  }
  if (only === undefined) return spec;
  return { ...spec, constraints: { ...(spec.constraints ?? Constraints.parse({})), arch: [only] } };
}

interface Wanted {
  /** The field's path in the spec. */
  readonly path: string;
  readonly ref: ObjectRef;
}

/** Reads as much of the object's start as is needed. */
async function readStart(
  objects: Stored,
  { path, ref, maxBytes, enoughBytes }: Wanted & Pick<(typeof MODULE_RULES)['wasm'], 'maxBytes' | 'enoughBytes'>,
): Promise<Uint8Array> {
  if (ref.size > maxBytes) throw new GridError('BAD_BUNDLE', `the ${path} has ${ref.size} bytes; ${maxBytes} are allowed`, { path });
  const opened = await objects.open(ref.sha256);
  if (opened === null) throw new GridError('OBJECT_MISSING', `object ${ref.sha256} is missing from the store`, { path });
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of opened.stream) {
    chunks.push(chunk as Uint8Array);
    size += (chunk as Uint8Array).length;
    if (size >= enoughBytes) break;
  }
  return Buffer.concat(chunks);
}

async function refuse(objects: Stored, { path, ref, reason, fix }: Wanted & { reason: string; fix: string }): Promise<never> {
  if (await deleteDamaged(objects, ref.sha256)) {
    throw new GridError('OBJECT_MISSING', `object ${ref.sha256} was damaged in the store`, { path, fix: SUBMIT_AGAIN });
  }
  throw new GridError('BAD_BUNDLE', reason, { path, fix });
}
