import type { AccessFields } from '#contract/jobs/job-access.ts';
import { bundlesOf } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { environmentsOf } from '#contract/jobs/job-systems.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

type Program = Pick<
  JobSpec,
  'module' | 'run' | 'env' | 'stdin' | 'bundles' | 'received' | 'builtEnvironment' | 'build' | 'outputs' | 'okExitCodes' | 'worker'
> &
  Pick<JobSpec, 'environmentForms' | 'changes'> &
  AccessFields;

const settings = new WeakMap<Program, ObjectRef | null>();

/** The hash and size of the canonical JSON of a job's process settings; null if it has none. No object with this hash is stored. */
export function settingsOf(spec: Program): ObjectRef | null {
  const known = settings.get(spec);
  if (known !== undefined) return known;
  const { build, run, env, stdin, outputs, changes, okExitCodes, network, mounts, secrets } = spec;
  // A worker's time limits do not affect a result.
  const worker = spec.worker && true;
  const bundles = spec.received === undefined ? spec.bundles : bundlesOf(spec);
  // The id covers every file of an environment, however its archive was compressed.
  const ids = environmentsOf(spec).map(({ id }) => id);
  const environment = ids.length > 1 ? ids : ids[0];
  const given = Object.entries({
    environment,
    build,
    run,
    env,
    stdin,
    bundles,
    outputs,
    changes,
    okExitCodes,
    network,
    mounts,
    secrets,
    worker,
  }).filter(([, value]) => value !== undefined);
  const bytes = Buffer.from(canonicalJson(Object.fromEntries(given)));
  const ref = given.length === 0 ? null : { sha256: sha256Hex(bytes), size: bytes.length };
  settings.set(spec, ref);
  return ref;
}

/**
 * The identity of a job's program in votes, manifests and reputations: its module, or for a command job the hash of its settings.
 */
export function programOf(spec: Program): ObjectRef {
  const program = spec.module ?? settingsOf(spec);
  if (program === null) throw new TypeError('the job has neither a module nor a command');
  return program;
}
