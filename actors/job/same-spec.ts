import { isDeepStrictEqual } from 'node:util';

import { needsOf, type JobSpec } from '#contract/jobs/job-spec.ts';

/**
 * Whether the stored job was made from this spec, so that the submission is a repeat and not another job with the same id. The tenant is
 * compared by the caller. In a started job that works on another job's outputs, those outputs have replaced the reference.
 */
export function isMadeFrom(recorded: JobSpec, sent: JobSpec): boolean {
  const hasStarted = 'outputsOf' in sent.shards && 'inputs' in recorded.shards;
  const { each, values } = (sent.received === undefined && recorded.received) || {};
  const hasMatched =
    'each' in sent.shards ? isDeepStrictEqual([each, values], [sent.shards.each, sent.shards.values]) : 'appended' in sent.shards;
  const received = { ...sent, received: sent.received ?? recorded.received, ...(hasMatched && { shards: recorded.shards }) };
  const spec = hasStarted ? { ...received, needs: needsOf(received), shards: recorded.shards } : received;
  const asSent = sent.builtEnvironment === undefined ? { ...recorded, builtEnvironment: undefined } : recorded;
  // The grid may have removed the file times, and may decide otherwise at a repeat.
  const times = recorded.fileTimes && sent.fileTimes ? {} : { fileTimes: undefined };
  return isDeepStrictEqual(withoutAddedFields({ ...asSent, ...times }), withoutAddedFields({ ...spec, ...times }));
}

function withoutAddedFields(spec: JobSpec): unknown {
  const added = {
    tenant: undefined,
    environmentBuild: undefined,
    environmentForms: undefined,
    reusedShards: undefined,
    regularInputs: undefined,
    fromSecrets: undefined,
    secretVersions: undefined,
    exactCores: undefined,
    byAdmin: undefined,
    workspace: undefined,
    autoMemory: undefined,
    fileRoles: undefined,
    env: ownVariables(spec),
  };
  return JSON.parse(JSON.stringify({ ...spec, ...added }));
}

/** The job's variables without those that the coordinator has added. */
export function ownVariables({ env = {} }: JobSpec): JobSpec['env'] {
  const own = Object.entries(env).filter(([name]) => !name.startsWith('CORPGRID_'));
  return own.length === 0 ? undefined : Object.fromEntries(own);
}
