import { readOutputs } from '#actors/quorum/read-outputs.ts';
import type { Services } from '#actors/services.ts';
import { groupsOf } from '#contract/jobs/comparator.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import { comparatorOf } from '#contract/jobs/spec/trust.ts';
import { fenceText, type ObjectRef } from '#contract/primitives.ts';
import type { JobRow, ShardRange, ShardRow, VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { Evidence } from './manifest.ts';
import { provingVotes, type VoteSource } from './proving-votes.ts';
import { isMergeShard } from '../attempts/attempt-spec.ts';

/** The number of shards whose evidence is in memory at once. */
const WINDOW = 2_000;

export type EvidenceSource = {
  readonly store: VoteSource & Pick<Store, 'listDevices' | 'formerKeys' | 'findManifest' | 'attemptsOf' | 'appendedDigests'>;
  readonly objects: Pick<Services['objects'], 'open'>;
};

/** From `from` to before `to`. */
type Indexes = Exclude<ShardRange, number | null>;

interface Rows {
  readonly shards: readonly ShardRow[];
  readonly votes: readonly VoteRow[];
}

/**
 * Yields a job's evidence in windows and in shard order, so that memory does not grow with the job. It reads one window ahead.
 *
 * `only` restricts it to these shards. If the merge shard is among them, all others are included, because their outputs are its input.
 */
export async function* readEvidence({ store, objects }: EvidenceSource, job: JobRow, only?: Indexes): AsyncGenerator<Evidence> {
  const end = Math.min(only?.to ?? Number.POSITIVE_INFINITY, shardCount(job.spec));
  const first = isMergeShard(job.spec, end - 1) ? 0 : (only?.from ?? 0);
  const publicKeys = new Map<string, string>();
  let formerKeys: Evidence['formerKeys'] | undefined;
  const mapOutputs: ObjectRef[] = [];
  const readFrom = (from: number): Promise<Rows> => read(store, job, { from, to: Math.min(from + WINDOW, end) });
  let next = readFrom(first);
  for (let from = first; from < end; from += WINDOW) {
    const { shards, votes } = await next;
    next = from + WINDOW < end ? readFrom(from + WINDOW) : next;
    // A caller that keeps reading gets the error; one that has stopped does not need it.
    next.catch(() => {});
    const unknown = votes.flatMap(({ device }) => (publicKeys.has(device) ? [] : device));
    for (const { id, publicKey } of await store.listDevices(unknown)) publicKeys.set(id, publicKey);
    // The former keys are read after the current keys, so that a key that is rotated meanwhile appears in one of the two reads.
    if (formerKeys === undefined || unknown.length > 0) formerKeys = await readFormerKeys(store);
    // Only the merge shard needs the outputs of the other shards, as its input.
    for (const { index, output } of job.spec.merge ? shards : [])
      if (output !== null && !isMergeShard(job.spec, index)) mapOutputs.push(output);
    const groups = await groupsByComparator(objects, job, votes);
    const inputDigests =
      job.spec.open &&
      (await store.appendedDigests(
        job.id,
        shards.map(({ index }) => index),
      ));
    yield { job, mapOutputs, shards, votes, publicKeys, formerKeys, ...(groups && { groups }), ...(inputDigests && { inputDigests }) };
  }
}

async function read(store: EvidenceSource['store'], job: JobRow, range: Indexes): Promise<Rows> {
  const [shards, votes] = await Promise.all([store.shardsOf(job.id, range), provingVotes(store, job, range)]);
  return { shards, votes };
}

/** The result group of each vote on shards whose outputs differ. Null for a job without a comparator. */
export async function groupsByComparator(
  objects: EvidenceSource['objects'],
  { spec }: JobRow,
  votes: readonly VoteRow[],
): Promise<ReadonlyMap<string, string> | null> {
  const comparator = comparatorOf(spec);
  if (comparator === null) return null;
  const counted = votes.filter(({ refusal }) => refusal === null);
  const contested = [...Map.groupBy(counted, ({ index }) => index).values()].filter(([first, ...others]) =>
    others.some(({ output }) => output.sha256 !== first?.output.sha256),
  );
  const values = await readOutputs(objects, comparator, contested.flat());
  const groups = new Map<string, string>();
  for (const ballot of contested) {
    const compared = ballot.map(({ fence, output }) => ({ fence, sha256: output.sha256, value: values.get(output.sha256) ?? null }));
    for (const [n, group] of groupsOf(comparator, compared).entries()) {
      const vote = ballot[n];
      if (vote !== undefined) groups.set(fenceText(vote.fence), group);
    }
  }
  return groups;
}

async function readFormerKeys(store: EvidenceSource['store']): Promise<ReadonlyMap<string, readonly string[]>> {
  const byDevice = new Map<string, string[]>();
  for (const { device, publicKey } of await store.formerKeys()) {
    const keys = byDevice.get(device);
    if (keys === undefined) byDevice.set(device, [publicKey]);
    else keys.push(publicKey);
  }
  return byDevice;
}
