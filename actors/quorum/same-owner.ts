import type { JobRef } from '#actors/job/job.protocol.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { receiptNote, SAME_OWNER_WARNING } from '#contract/receipts/notes.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { isOwner } from '#store/principal.ts';
import type { Store } from '#store/store.ts';

import type { BallotVote, AcceptanceRule, ShardBallot, BallotVerdict } from './quorum.state.ts';

/** A fixed quorum counts devices, so that a grid with one owner works. The job and its receipts report when that made the difference. */

type Voter = Pick<BallotVote, 'device' | 'principal' | 'core'>;

/**
 * Whether the quorum is reached only by counting several devices of one owner. Only a named owner counts: devices that share a token
 * without one may be anybody's. A trusted device needs no confirmation.
 */
function restsOnOneOwner(agreeing: readonly Voter[], quorum: number): boolean {
  if (agreeing.length < quorum || agreeing.some(({ core }) => core)) return false;
  return new Set(agreeing.map(({ device, principal }) => (isOwner(principal) ? principal : device))).size < quorum;
}

/** Returns a function to call with each accepted shard. It warns the job once. */
export function watchSameOwner(rule: AcceptanceRule, job: Pick<JobRef, 'warn'>): (ballot: ShardBallot, verdict: BallotVerdict) => void {
  let hasWarned = false;
  return ({ votes }, { leading }) => {
    if (hasWarned || rule.type !== 'quorum' || rule.votes === 1) return;
    hasWarned = restsOnOneOwner(
      votes.filter(({ group }) => group === leading?.group),
      rule.votes,
    );
    if (hasWarned) job.warn(SAME_OWNER_WARNING);
  };
}

/** Adds the note to the receipts that need it. A device's owner never changes, so this also covers jobs that were sealed long ago. */
export function withSameOwnerNotes(jobs: JobService, store: Pick<Store, 'listDevices'>): JobService {
  const note = receiptNote('same owner', sha256);
  async function* noted(portions: AsyncIterable<readonly Receipt[]>): AsyncGenerator<readonly Receipt[]> {
    for await (const portion of portions) {
      const rows = await store.listDevices(portion.flatMap(({ leaf }) => leaf.votes.map(({ device }) => device)));
      const voters = new Map(rows.map(({ id, principal, trusted }) => [id, { device: id, principal, core: trusted }]));
      yield portion.map((receipt) => {
        const agreeing = receipt.leaf.votes.flatMap(({ device }) => voters.get(device) ?? []);
        return restsOnOneOwner(agreeing, receipt.manifest.quorum) ? { ...receipt, outputs: { ...receipt.outputs, ...note } } : receipt;
      });
    }
  }
  return { ...jobs, receipts: async (...args) => noted(await jobs.receipts(...args)) };
}
