import { imageOf } from '#contract/environments/environment-request.ts';
import { hasAccess } from '#contract/jobs/job-access.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { ModelServerRow } from '#store/stored-models.ts';

/** What decides the answers of a model server. */

/** The fields that only say when, where and within which limits a replica runs. */
const OPERATIONAL: ReadonlySet<string> = new Set<keyof JobSpec>([
  'autoMemory',
  'constraints',
  'copies',
  'fileTimes',
  'limits',
  'maxParallel',
  'priority',
  'project',
  'resources',
  'retry',
  'tenant',
  'watch',
]);

/** A hash of the server's command, files, variables and environment. Unlike `order.sha256`, it outlasts a change of the other fields. */
export function definitionOf({ spec, order }: Pick<ModelServerRow, 'spec' | 'order'>): string {
  const fields = Object.fromEntries(Object.entries(spec).filter(([name]) => !OPERATIONAL.has(name)));
  return sha256Hex(Buffer.from(canonicalJson(JSON.parse(JSON.stringify([fields, order.port, order.serverModel])))));
}

/**
 * Whether the definition identifies the weights, because a replica can load nothing else. That takes an image with its digest: a registry
 * may move a tag, and a command without an image reads its machine's `/usr` and the folders of `agent --software`.
 */
export function isSelfContained({ spec }: Pick<ModelServerRow, 'spec'>): boolean {
  const image = spec.environment && imageOf(spec.environment);
  return !hasAccess(spec) && spec.buckets === undefined && image?.includes('@') === true;
}
