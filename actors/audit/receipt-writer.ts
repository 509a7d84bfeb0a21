import type { Services } from '#actors/services.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { AnswerRow } from '#store/answers.ts';

import { mismatchOf, isSignedBy } from './answer-check.ts';
import type { FinishedAnswer } from './answers.protocol.ts';
import type { KnownDevices } from './known-devices.ts';

const MAX_ROWS_PER_WRITE = 1_000;

/** Checks the signed statements of completions, and stores them in batches. */
export interface ReceiptWriter {
  readonly add: (answer: FinishedAnswer) => void;
  /** Only one write runs at a time, and it takes all pending rows. A failure is logged, and leaves them pending. */
  readonly writeSoon: () => Promise<void>;
  /** Resolves when all earlier statements are stored. */
  readonly flush: () => Promise<void>;
}

interface WriterArgs {
  readonly services: Services<'recordAnswers' | 'recordFinding'>;
  readonly clock: Clock;
  readonly devices: KnownDevices;
}

export function createReceiptWriter({ services, clock, devices }: WriterArgs, onStored: (answer: FinishedAnswer) => void): ReceiptWriter {
  const unchecked: FinishedAnswer[] = [];
  let rows: { readonly row: AnswerRow; readonly answer: FinishedAnswer }[] = [];
  let writing: Promise<void> | null = null;

  /** Checks the signed statement, and returns its problem or the device's key. Null if it can never be checked. */
  async function check({ id, receipt, seen }: FinishedAnswer): Promise<{ problem: string } | { publicKey: string } | null> {
    try {
      const problem = mismatchOf(receipt, seen);
      if (problem !== null) return { problem };
    } catch (error) {
      services.log.error({ error, answer: id, device: seen.device }, 'completion receipt skipped: it cannot be checked');
      return null;
    }
    for (const refresh of [false, true]) {
      const device = await devices.find(seen.device, refresh);
      if (device !== null && isSignedBy(receipt, device.publicKey)) return { publicKey: device.publicKey };
    }
    return { problem: 'the signature on its completion is not its own' };
  }

  async function write(): Promise<void> {
    while (unchecked.length > 0) {
      const [answer] = unchecked;
      if (answer === undefined) break;
      const checked = await check(answer);
      if (checked === null) tellAsker(answer, 0, 'it cannot be checked');
      else if ('problem' in checked) await refuse(answer, checked.problem);
      else rows.push({ row: rowOf(answer, checked.publicKey, clock.wall()), answer });
      unchecked.shift();
    }
    while (rows.length > 0) {
      const batch = rows.slice(0, MAX_ROWS_PER_WRITE);
      await services.store.recordAnswers(batch.map(({ row }) => row));
      rows = rows.slice(batch.length);
      for (const { answer } of batch) onStored(answer);
    }
  }

  async function refuse(answer: FinishedAnswer, problem: string): Promise<void> {
    const { id, seen, pool } = answer;
    tellAsker(answer, 0, problem);
    services.log.warn({ answer: id, device: seen.device, problem }, 'completion receipt refused');
    const updates = [{ device: seen.device, kind: 'quarantine', why: problem }] as const;
    await services.store.recordFinding({ answer: id, finding: null, reputationUpdates: { app: seen.model, updates }, at: clock.wall() });
    pool.judged();
  }

  return {
    add: (answer) => void unchecked.push(answer),
    async writeSoon() {
      writing ??= write().finally(() => (writing = null));
      await writing.catch((error: unknown) =>
        services.log.warn({ error, waiting: unchecked.length + rows.length }, 'completion receipts are not stored yet'),
      );
    },
    async flush() {
      await writing?.catch(() => {});
      await write();
    },
  };
}

/** Tells a client that asked for a quorum how many devices agree. */
export function tellAsker({ quorum }: FinishedAnswer, agree: number, why: string): void {
  quorum?.asker.judged({ agree, why });
}

function rowOf({ id, tenant, modelName, receipt, seen }: FinishedAnswer, publicKey: string, at: number): AnswerRow {
  const { statement, signature } = receipt;
  return { id, tenant, modelName, device: seen.device, publicKey, statement: JSON.stringify(statement), signature, at, finding: null };
}
