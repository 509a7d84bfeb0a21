import type { auditCoin } from '#actors/quorum/audit-coin.ts';
import type { Services } from '#actors/services.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';

import { AnswersProtocol } from './answers.protocol.ts';
import { createAuditQueue } from './audit-queue.ts';
import { awaitedStatements } from './awaited-statements.ts';
import { KnownDevices } from './known-devices.ts';
import { createReceiptWriter, tellAsker } from './receipt-writer.ts';
import type { AuditTools } from './run-audit.ts';

/**
 * Checks, stores and audits the statements that devices sign about their completions. A client waits for none of this, unless it asked
 * for a quorum.
 *
 *   finished ──▶ checked ──▶ stored ──sampled──▶ audited by another device ──▶ right | wrong
 *      │                                            └─ wrong, by an untrusted device ──▶ audited again ──▶ right | wrong | disputed
 *      └─ not what it sent, or not its signature ──▶ refused, and its device is quarantined for the model
 *
 * A completion that cannot be checked is skipped. Sampling uses the grid's secret and happens after the receipt is stored, so a device
 * cannot predict which completions are audited. Only devices that have the model ready are asked. If none responds, the audit is retried
 * for up to a minute, and then the completion stays unaudited. A completion with a quorum is not sampled: as many other devices as needed
 * recompute it, and the requester learns how many agree. Receipts are buffered for at most FLUSH_MS. Audits that are open when a
 * coordinator stops are dropped.
 */
export interface AnswersArgs extends Pick<AuditTools, 'randomId' | 'generate'> {
  readonly services: Services<'clusterSecret' | 'findDevice' | 'listDevices' | 'recordAnswers' | 'recordFinding'>;
  /** The share of completions that another device computes again, in [0, 1]. */
  readonly auditShare?: number | undefined;
  /** Creates the function that decides, from the grid's secret, whether a completion is sampled for an audit. */
  readonly coin: typeof auditCoin;
}

/** The default of `auditShare`. An audit costs less than half as much as its completion. */
const AUDIT_SHARE = 0.05;
const FLUSH_MS = 200;

export const answersActor = defineActor({
  protocol: AnswersProtocol,
  mailbox: { capacity: 65_536 },
  async start(context, { services, auditShare = AUDIT_SHARE, coin, randomId, generate }: AnswersArgs) {
    const secret = await services.retrying(() => services.store.clusterSecret());
    const isAudited = coin(secret, auditShare);
    const devices = new KnownDevices(services.store);
    const audits = createAuditQueue(context, { services, clock: context.clock, devices, randomId, generate });
    const receipts = createReceiptWriter({ services, clock: context.clock, devices }, (answer) => {
      if (answer.receipt.statement.images !== undefined) tellAsker(answer, 1, 'no engine can recompute a completion with images');
      else if (answer.quorum !== undefined) audits.runForQuorum(answer);
      else if (isAudited(answer.id, 0)) audits.enqueue(answer);
    });
    context.every(FLUSH_MS, receipts.writeSoon);
    context.onStop(receipts.writeSoon);
    const awaited = awaitedStatements(context);

    return {
      ...awaited.handlers,
      finished: (answer) => receipts.add(answer),
      // Pending rows stay in memory while the database is unavailable, and a crash of this actor would lose them.
      flush(id) {
        awaited.holdFor(id);
        return refuseWhileUnavailable(receipts.flush);
      },
    };
  },
});
