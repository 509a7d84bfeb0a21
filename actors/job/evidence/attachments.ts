import type { JobSummary } from '#contract/api/live.ts';
import { isOuterOutput } from '#contract/environments/capture.ts';
import { linkedPath } from '#contract/jobs/results-layout.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { deliveredAttachment, type DeliveredAttachment } from '#contract/receipts/receipt.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import type { VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { type Evidence, resultOf } from './manifest.ts';
import { type EvidenceSource, readEvidence } from './read-evidence.ts';

type Listing = { readonly entries: readonly Entry[]; readonly deleted: readonly string[] };
type JobAttachment = ObjectRef & { readonly unverified: boolean };

/** The attachments of those shards that have a result with one, by shard. They are the ones that the shards' receipts name. */
export function attachmentsIn({
  shards,
  votes,
  groups,
}: Pick<Evidence, 'shards' | 'votes' | 'groups'>): ReadonlyMap<number, DeliveredAttachment<VoteRow>> {
  const attachments = new Map<number, DeliveredAttachment<VoteRow>>();
  if (votes.every(({ attachment }) => attachment === undefined)) return attachments;
  const byShard = Map.groupBy(votes, ({ index }) => index);
  for (const { index, output } of shards) {
    const agreeing = byShard.get(index)?.filter((vote) => vote.refusal === null && resultOf(vote, groups ?? null) === output?.sha256);
    const delivered = deliveredAttachment(agreeing ?? []);
    if (delivered !== undefined) attachments.set(index, delivered);
  }
  return attachments;
}

async function listingOf(objects: EvidenceSource['objects'], { attachment, attachmentBytes }: VoteRow): Promise<Listing> {
  const source = attachmentBytes ? [attachmentBytes] : attachment && (await objects.open(attachment.sha256))?.stream;
  return source === undefined ? { entries: [], deleted: [] } : readFileSet(source, ({ entries, deleted }) => ({ entries, deleted }));
}

/** Whether the file sets of a shard's votes differ in more than the files that were left outside the working directory. */
export async function differsInProject(objects: EvidenceSource['objects'], { votes }: DeliveredAttachment<VoteRow>): Promise<boolean> {
  const listings = await Promise.all(votes.map((vote) => listingOf(objects, vote)));
  const texts = listings.map(({ entries, deleted }) => JSON.stringify([entries.filter(({ path }) => !isOuterOutput(path)), deleted]));
  return new Set(texts).size > 1;
}

/**
 * The paths whose entries are equal in the differing file sets of a shard's votes. A deletion is never among them, because it may be one
 * half of a move.
 */
export async function agreedPaths(objects: EvidenceSource['objects'], { votes }: DeliveredAttachment<VoteRow>): Promise<string[]> {
  let agreed: string[] | undefined;
  for (const vote of votes) {
    const { entries } = await listingOf(objects, vote);
    const own = new Set(entries.map((entry) => JSON.stringify(entry)));
    agreed = (agreed ?? [...own]).filter((entry) => own.has(entry));
  }
  const equal = (agreed ?? []).map((entry) => JSON.parse(entry) as Entry);
  const paths = new Set(equal.map(({ path }) => path));
  // A link stays beside its target.
  return equal.flatMap((entry) => (entry.type !== 'link' || paths.has(linkedPath(entry.path, entry.target)) ? entry.path : []));
}

/** Like `attachmentsIn`, for a whole job. The votes of a job without attachments are not read. */
export async function attachmentsOfJob(
  source: EvidenceSource & { readonly store: Pick<Store, 'hasAttachments'> },
  { id, inherited, reused = 0 }: Pick<JobSummary, 'id' | 'inherited' | 'reused'>,
): Promise<ReadonlyMap<number, JobAttachment>> {
  const attachments = new Map<number, JobAttachment>();
  const mayHaveAny = inherited !== undefined || reused > 0 || (await source.store.hasAttachments(id));
  const job = mayHaveAny ? await source.store.findJob(id) : null;
  if (job === null) return attachments;
  for await (const evidence of readEvidence(source, job))
    for (const [index, { ref, isUnverified }] of attachmentsIn(evidence)) attachments.set(index, { ...ref, unverified: isUnverified });
  return attachments;
}
