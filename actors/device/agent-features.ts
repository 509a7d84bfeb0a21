import { GPU_GRANTS, type AttemptSpec, objectsOfAttempt } from '#contract/agent/agent-link.ts';
import {
  ATTEMPT_REPORTS,
  FAILED_FILES,
  FAILURE_CODES,
  RESOURCE_SAMPLES,
  SHARD_WARNINGS,
  VOTE_REPORTS,
} from '#contract/agent/attempt-report.ts';
import { MACHINE_LIMITS } from '#contract/agent/machine-limits.ts';
import { ERASURE } from '#contract/agent/erasure-link.ts';
import { CHUNKS } from '#contract/agent/peer-link.ts';
import { INPUT_LISTS } from '#contract/jobs/input-list.ts';
import { PROCESS_TREE } from '#contract/jobs/process-fields.ts';
import { MIB, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import {
  ANY_USAGE,
  BUNDLE_PARTS,
  CONFIRMED_STOPS,
  LONG_SUSPENSIONS,
  OUTPUT_BATCHES,
  RANDOM_IDS,
  REUSED_PACKS,
  SESSION_POLICY,
  WATCH_RECORDS,
} from '#contract/agent/protocol-level.ts';

import { isTooLarge } from './split-by-size.ts';

/** The feature of agents that check the sender's epoch in an order to stop an attempt. Other agents check the lease's epoch. */
export const STOP_EPOCHS = 'stop-epochs';

/** The feature of agents that keep acknowledged votes, and send them again on request. */
export const RECALL = 'recall';

/** The feature of agents that make checkpoints of their attempts. */
const CHECKPOINTS = 'checkpoints';

/** Why the agent can never be sent this command; null when it can. */
export function refusalOf(command: AttemptSpec, features: ReadonlySet<string>): string | null {
  if (command.inputList !== undefined && !features.has(INPUT_LISTS))
    return 'the agent of the device is too old for a shard of so many inputs';
  if (!features.has(BUNDLE_PARTS) && command.process?.bundles.some(({ partList }) => partList !== undefined) === true)
    return 'the agent of the device was replaced by an older one during the job';
  return isTooLarge(command) ? 'its arguments and inputs exceed the size limit of a message to a device' : null;
}

/** Whether the command has an object that the agent cannot take. Placement does not know the inputs of an open job's shards. */
export function lacksChunks(command: AttemptSpec, features: ReadonlySet<string>): boolean {
  if (features.has(CHUNKS)) return false;
  const { shared, own } = objectsOfAttempt(command);
  return [...shared, ...own].some(({ size }) => size > SINGLE_UPLOAD_LIMIT);
}

/** The feature reported by agents that stop their work when the user reclaims the machine. */
const PREEMPTION = 'gives-way';

/** Adapts a command to the agent: one without checkpoint support gets no checkpoint order and starts every shard from the beginning. */
export function commandFor(command: AttemptSpec, features: ReadonlySet<string>): AttemptSpec {
  const {
    checkpoint,
    through,
    process,
    gpus,
    about,
    terms,
    chunkLists,
    watch,
    exactCores,
    randomIds,
    growsMemory,
    confirmsStop,
    needsRegularInputs: _systems,
    ...plain
  } = command;
  const takesChunks = features.has(CHUNKS);
  const outputMiB = SINGLE_UPLOAD_LIMIT / MIB;
  return {
    ...plain,
    ...(chunkLists !== undefined && takesChunks ? { chunkLists } : {}),
    // Only an environment build reaches an agent without `chunks` with an output limit above that of a single upload.
    ...(plain.limits.outputMiB > outputMiB && !takesChunks ? { limits: { ...plain.limits, outputMiB } } : {}),
    // Placement gives an agent without this feature only jobs that need no process spec.
    ...(process !== undefined && features.has(PROCESS_TREE) ? { process } : {}),
    ...(gpus !== undefined && features.has(GPU_GRANTS) ? { gpus } : {}),
    ...(terms !== undefined && features.has(ERASURE) ? { terms } : {}),
    ...(features.has(ATTEMPT_REPORTS) ? { reports: true } : {}),
    ...(features.has(FAILURE_CODES) ? { codes: true } : {}),
    ...(process?.outputs !== undefined && features.has(FAILED_FILES) ? { failedFiles: true } : {}),
    ...(process !== undefined && features.has(SHARD_WARNINGS) ? { warnings: true } : {}),
    ...(features.has(RESOURCE_SAMPLES) ? { samples: true } : {}),
    ...(features.has(ANY_USAGE) ? { anyUsage: true } : {}),
    ...(features.has(OUTPUT_BATCHES) ? { outputBatches: true } : {}),
    ...(process?.build !== undefined && features.has(REUSED_PACKS) ? { reusesPacks: true } : {}),
    ...(watch !== undefined && features.has(WATCH_RECORDS) ? { watch } : {}),
    ...(exactCores !== undefined && features.has(WATCH_RECORDS) ? { exactCores } : {}),
    ...(randomIds !== undefined && features.has(RANDOM_IDS) ? { randomIds } : {}),
    ...(growsMemory !== undefined && features.has(SESSION_POLICY) ? { growsMemory } : {}),
    ...(confirmsStop !== undefined && features.has(CONFIRMED_STOPS) ? { confirmsStop } : {}),
    ...(features.has(VOTE_REPORTS) ? { voteReports: true } : {}),
    ...(checkpoint !== undefined && features.has(CHECKPOINTS) ? { checkpoint } : {}),
    ...(through !== undefined && features.has(PREEMPTION) ? { through } : {}),
    ...(features.has(LONG_SUSPENSIONS) ? { longSuspensions: true } : {}),
    ...(about !== undefined && features.has(MACHINE_LIMITS) ? { about } : {}),
  };
}
