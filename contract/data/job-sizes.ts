import { ceilingsOf } from '../agent/machine-limits.ts';
import type { Vitals } from '../agent/vitals.ts';
import { scratchMiBOf } from '../jobs/process-fields.ts';
import { MIB, type ObjectRef, SINGLE_UPLOAD_LIMIT } from '../primitives.ts';
import { bundlesOf } from '../jobs/job-sources.ts';
import type { JobSpec } from '../jobs/job-spec.ts';
import { environmentsOf } from '../jobs/job-systems.ts';

/** How much data a shard of a job moves. */

/** What a fast disk takes between two checks of the scratch limit. */
const OVERRUN_BYTES = 1024 * MIB;

const sizesOf = (objects: readonly ObjectRef[]): number[] => objects.map(({ size }) => size);
const largestOf = (sizes: readonly number[]): number => sizes.reduce((a, b) => Math.max(a, b), 0);

function sharedSizes(spec: JobSpec): number[] {
  return [...bundlesOf(spec).map(({ object }) => object.size), largestOf(environmentsOf(spec).map(({ archive }) => archive.size))];
}

function ownSizes({ shards, stdin, received, workspace }: JobSpec): number[] {
  // Packs hold the input files of a shard table. Those from other jobs are whole outputs, and would overstate one shard's input.
  const packs = 'table' in shards && received?.each === undefined ? shards.table.packs : [];
  return [stdin?.size ?? 0, received?.largestInput ?? largestOf(sizesOf('inputs' in shards ? shards.inputs : packs)), ...sizesOf(workspace?.start ?? [])];
}

/** In bytes. `shared` is cached once on a machine. `own` is written for each attempt, and is that of the job's largest shard. */
export function inputSizesOf(spec: JobSpec): { readonly shared: number; readonly own: number } {
  const [shared = 0, own = 0] = [sharedSizes(spec), ownSizes(spec)].map((sizes) => sizes.reduce((sum, size) => sum + size, 0));
  return { shared, own };
}

/** The most that a session saves. One that is ended at its scratch limit has written more than that limit. */
export function maxSavedBytes(spec: JobSpec): number {
  const { shared, own } = inputSizesOf(spec);
  return shared + own + 2 * scratchMiBOf(spec.limits) * MIB + OVERRUN_BYTES;
}

/** The disk space that a shard's inputs take: in the agent's caches, and for each attempt. */
export interface InputSpace {
  readonly cachedMiB?: number;
  readonly inputMiB?: number;
}

/** Agents write smaller inputs even to a nearly full disk. */
const MIN_CHECKED_MIB = 64;

/** Whether the disk has room for the inputs. Without `diskRoomBytes` only the shard's own input is checked, because the others may be cached. */
export function holdsInputs(vitals: Vitals, { cachedMiB = 0, inputMiB = 0 }: InputSpace, reservedMiB: number): boolean {
  const needed = inputMiB + (vitals.diskRoomBytes === undefined ? 0 : cachedMiB);
  return needed < MIN_CHECKED_MIB || (vitals.diskRoomBytes ?? vitals.diskFreeBytes ?? Infinity) / MIB - reservedMiB >= needed;
}

/** Why the machine cannot take the inputs of one shard; null if it can. */
export function inputsBlock(vitals: Vitals, space: InputSpace, reservedMiB: number): 'disk' | 'diskLimit' | null {
  const total = (space.cachedMiB ?? 0) + (space.inputMiB ?? 0);
  if (total < MIN_CHECKED_MIB) return null;
  if (ceilingsOf(vitals.limits).diskMiB < total) return 'diskLimit';
  return holdsInputs(vitals, space, reservedMiB) ? null : 'disk';
}

/** The output limit, if the user has raised it beyond one upload request, and otherwise 0. The limit of a build is not the user's. */
function largeOutputBytes({ limits, build, publish }: JobSpec): number {
  // By default, only its scratch limit bounds a session's outputs.
  const bytes = Math.min(limits.outputMiB, publish === undefined ? Infinity : scratchMiBOf(limits)) * MIB;
  return build === undefined && bytes > SINGLE_UPLOAD_LIMIT ? bytes : 0;
}


/** The time that a shard's transfers take at 1 MB/s, in whole minutes and at most a week, as milliseconds. */
export function transferAllowanceMs(spec: JobSpec): number {
  const { shared, own } = inputSizesOf(spec);
  return Math.min(Math.floor((shared + own + largeOutputBytes(spec)) / 60e6), 7 * 24 * 60) * 60_000;
}
