import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import type { QuorumArgs } from '#actors/quorum/quorum.actor.ts';
import type { QuorumProtocol, QuorumRef } from '#actors/quorum/quorum.protocol.ts';
import type { TrustRegistry } from '#actors/quorum/trust-registry.ts';
import type { ShardArgs } from '#actors/shard/shard.actor.ts';
import type { ShardProtocol, ShardRef } from '#actors/shard/shard.protocol.ts';
import { isReplaced } from '#contract/exec/entered.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import type { ActorDefinition } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { AppendedShard } from '#store/appended-shards.ts';
import type { Lease } from '#store/claims.ts';
import type { ActiveJob } from '#store/rows.ts';

import { AccessWithdrawn } from './grant-access.ts';
import { type JobContext, JobRecord } from './job-record.ts';
import { JobResults } from './views/job-results.ts';
import { needsPreparation } from './job-start.ts';
import { openJobTrust } from './views/job-trust.ts';
import { isFinal } from './job.state.ts';
import type { JobServices } from './job.store.ts';
import { AppendedInputs } from './open/appended-inputs.ts';
import type { ReportWriter } from './report-writer.ts';
import { inputDigest, moduleOf } from './attempts/attempt-spec.ts';
import { createShardCommands, type ShardCommands } from './attempts/shard-commands.ts';

/** With these errors, a later attempt would not get its command either. */
const FINAL_CODES: ReadonlySet<string> = new Set(['OBJECT_MISSING', 'BAD_SPEC', 'STORAGE_QUOTA', 'TOO_LARGE']);

const CLAIM_RULES: QuorumArgs['claimRules'] = {
  moduleOf: (spec, index) => moduleOf(spec, index).sha256,
  mapInputDigest: (spec, index) => inputDigest(spec, index, []),
};

export interface JobArgs {
  readonly services: JobServices;
  readonly job: string;
  readonly epoch: number;
  readonly placement: GridPlacement;
  readonly feed: FeedRef;
  readonly devices: () => DevicesRef;
  /** Wakes the actor of a new job, on whichever coordinator owns it. */
  readonly created: (job: string) => void;
  readonly quorum: ActorDefinition<typeof QuorumProtocol, QuorumArgs>;
  readonly shard: ActorDefinition<typeof ShardProtocol, ShardArgs>;
  /** The devices' reputation, shared by all jobs of this coordinator. */
  readonly registry: TrustRegistry;
  readonly auditSecret: Uint8Array;
  readonly reports: Pick<ReportWriter, 'flush'>;
}

/** The state and the children of one JobActor. */
export interface JobParts {
  readonly context: JobContext;
  readonly args: JobArgs;
  readonly job: JobRecord;
  readonly results: JobResults;
  readonly trust: Awaited<ReturnType<typeof openJobTrust>>;
  readonly commands: ShardCommands;
  readonly inputs: AppendedInputs;
  readonly quorum: QuorumRef;
  readonly shards: ShardRef;
}

/** Restores a job from its stored rows, and starts its QuorumActor and ShardActor. */
export async function openJob(context: JobContext, args: JobArgs, active: ActiveJob): Promise<JobParts> {
  const { services, epoch, feed, registry, auditSecret } = args;
  const job = new JobRecord(active, { context, store: services.store, log: services.log, feed, epoch });
  const results = await JobResults.read(services, job);
  const trust = await services.retrying(() => openJobTrust(registry, job.row.spec, job.row.tenant));
  const isTrusted = (device: string): boolean => trust.page.memberOf(device)?.trusted === true;
  const commands = createShardCommands({ services, clock: context.clock, job: () => job.row, mergeInput: results.mergeInput, isTrusted });

  if (isFinal(job.state)) context.stop();
  if (job.state === 'queued' && !needsPreparation(job.row.spec)) await job.move(['queued'], 'running');
  // An earlier incarnation withdrew results, and stopped before it moved the job back.
  if (job.state === 'sealing' && !job.shards.isComplete) await job.move(['sealing'], 'running');

  function commandOf(lease: Lease, appended?: AppendedShard): ReturnType<ShardCommands['commandOf']> {
    return commands.commandOf(lease, appended).catch((error: unknown) => {
      const isLost = error instanceof GridError && (FINAL_CODES.has(error.code) || error instanceof AccessWithdrawn);
      if (isLost) context.self.abort({ index: lease.index, reason: `${error.message}: ${error.fix}` });
      throw error;
    });
  }

  const shared = { services, job: job.row, epoch, owner: context.self, isReplaced: (fence: Lease['fence']) => isReplaced(job.row, fence) };
  const { mergeDigest } = results.inputs;
  const quorum = context.spawn({
    id: 'quorum',
    actor: args.quorum,
    restart: 'transient',
    mailbox: { capacity: 65_536 },
    args: { ...active, ...shared, trust: trust.page, registry, auditSecret, claimRules: CLAIM_RULES, mergeDigest },
  });
  const inputs = new AppendedInputs(services.store, args.job);
  const commandsOf: ShardArgs['commandsOf'] = (leases) =>
    services.retrying(async () => {
      // The last report of a failed attempt names the files with which a session starts again.
      if (policyOf(job.row.spec).savesWork) await args.reports.flush();
      const appended = job.row.spec.open && (await inputs.take(leases.map(({ index }) => index)));
      return Promise.all(leases.map((lease) => commandOf(lease, appended?.get(lease.index))));
    });
  const openShards = (): number => job.shards.states.length - job.shards.finished - job.shards.count('blocked');
  const shardArgs = {
    ...shared,
    commandsOf,
    placement: args.placement,
    openShards,
    changedTimeLimit: () => job.row.timeLimitSeconds,
    isPaused: () => job.state === 'paused',
  };
  const shards = context.spawn({ id: 'shards', actor: args.shard, restart: 'transient', args: shardArgs });
  return { context, args, job, results, trust, commands, inputs, quorum, shards };
}
