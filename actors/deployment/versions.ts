import type { EntityKind } from '#contract/deployments/turns.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { currentVersion, type VersionRow } from '#store/deployments.ts';
import { storableText } from '#store/rules/storable-text.ts';

import type { VersionOrder } from './deployment.protocol.ts';

/**
 * The versions of a deployment, newest first. Only the newest can be loading, and the newest that has loaded is the current one.
 *
 *   loading ──a worker has loaded its module──▶ loaded
 *   loading ──the module or its environment is broken, or a newer version arrives──▶ failed
 */

const KEPT_VERSIONS = 20;

export function withVersion(versions: readonly VersionRow[], order: VersionOrder, at: number): readonly VersionRow[] {
  const version = (versions[0]?.version ?? 0) + 1;
  const current = currentVersion({ versions });
  const older = withOutcome(versions, { reason: `version ${version} was deployed before this one had loaded` });
  const added: VersionRow = { ...order, version, state: 'loading', kinds: [], createdAt: at };
  return [added, ...older].filter((one, n) => n < KEPT_VERSIONS || one === current);
}

/** Ends the loading of the newest version. */
export function withOutcome(
  versions: readonly VersionRow[],
  outcome: { readonly kinds: readonly EntityKind[] } | { readonly reason: string },
): readonly VersionRow[] {
  const ended =
    'kinds' in outcome ? ({ state: 'loaded', ...outcome } as const) : ({ state: 'failed', reason: storableText(outcome.reason) } as const);
  return versions.map((one) => (one.state === 'loading' ? { ...one, ...ended } : one));
}

/** The machines that the deployment is limited to, by its newest version or else its current one. */
export function limitsOf(versions: readonly VersionRow[]): Pick<Constraints, 'trusted' | 'pools'> {
  const newest = versions[0]?.spec.constraints;
  const current = currentVersion({ versions })?.spec.constraints;
  const pools = newest?.pools ?? current?.pools;
  return { ...((newest?.trusted === true || current?.trusted === true) && { trusted: true }), ...(pools && { pools }) };
}

export function withLimits(spec: JobSpec, limits: Pick<Constraints, 'trusted' | 'pools'>): JobSpec {
  return Object.keys(limits).length === 0 ? spec : { ...spec, constraints: { ...(spec.constraints ?? Constraints.parse({})), ...limits } };
}
