import type { JobFiles } from '#contract/api/retry.ts';
import { CAPTURED_ROOT, isCapturedRoot } from '#contract/environments/capture.ts';
import { rootOf } from '#runtime/files/file-set.ts';

import { packStored } from '../capture/pack-stored.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { type PackedObject, wholeFileSetOf } from '../pack/packed-object.ts';

/** The last bundles of a plain job: what its repairs have sent of the project, and one with its stand-ins and other captured files. */

type Bundles = JobFiles['bundles'];

export function capturedBundlesOf(bundles: Bundles): Bundles {
  const [last, before] = bundles.toReversed();
  if (last === undefined || !isCapturedRoot(last.entries)) return [];
  const isOfProject = before !== undefined && before !== bundles[0] && before.readOnly !== true && !rootOf(before).startsWith('.corpgrid-');
  return bundles.slice(isOfProject ? -2 : -1);
}

const hasOuterFiles = (bundles: Bundles): boolean => bundles.at(-1)?.entries[0]?.path.startsWith(`${CAPTURED_ROOT}/`) === true;

/** Whether they are more than stand-ins. */
export function hasCapturedFiles(captured: Bundles): boolean {
  return captured.length > 1 || hasOuterFiles(captured);
}

export interface PresentCaptured {
  readonly bundles: Bundles;
  readonly objects: readonly PackedObject[];
  /** Those of all files of the job. */
  readonly times: PackedObject | undefined;
}

/** Those that the job's command would get now. Undefined if they are not known, or would need other settings than the job has. */
export async function presentCaptured(earlier: Bundles, origin: JobOrigin | undefined): Promise<PresentCaptured | undefined> {
  const packed = origin && (await packStored(origin, { usesList: true }).catch(() => undefined));
  if (packed === undefined) return undefined;
  const { spec, objects } = packed;
  const all = (spec.bundles ?? []).map((bundle) => ({ ...bundle, entries: [] as Bundles[number]['entries'] }));
  for (const bundle of all.slice(all.length > 2 ? -2 : -1)) bundle.entries = (await wholeFileSetOf(bundle, objects)).entries;
  packed.close();
  const bundles = capturedBundlesOf(all);
  if (
    packed.origin?.hasSystem !== origin?.hasSystem ||
    hasOuterFiles(bundles) !== hasOuterFiles(earlier) ||
    (earlier.length > 1 && bundles.length < 2)
  )
    return undefined;
  const names = new Set(bundles.flatMap(({ object, parts = [object] }) => parts.map(({ sha256 }) => sha256)));
  const times = objects.find(({ ref }) => ref.sha256 === spec.fileTimes?.sha256);
  return { bundles, objects: objects.filter(({ ref }) => names.has(ref.sha256)), times };
}
