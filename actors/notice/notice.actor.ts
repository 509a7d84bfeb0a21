import { defineActor } from '#runtime/actor/actor.ts';
import { protocol } from '#runtime/actor/protocol.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import type { NoticeMethods, NoticeRow } from '#store/notices.ts';

import type { Refused } from './send-notice.ts';

export interface NoticeArgs {
  readonly store: Pick<NoticeMethods, 'claimNotice' | 'settleNotice'>;
  readonly log: Pick<Log, 'warn'>;
  readonly send: (notice: NoticeRow, at: number, signal: AbortSignal) => Promise<Refused | null>;
}

const POLL_MS = 1_000;
const TIMEOUT_MS = 15_000;
/** The notice of a coordinator that died during an attempt is due again after this time. */
const CLAIM_MS = 25_000;
/** The delays grow from 5 s to an hour, so this is about three days. */
const MAX_ATTEMPTS = 88;
const MAX_SENDING = 256;
const MAX_PER_RECEIVER = 16;

/**
 * Delivers notices: due → claimed by one coordinator → delivered, due again later, or failed. The state is the notice's row, so a notice
 * is sent at least once. No job waits for this actor, and a slow receiver occupies only its own share of the attempts.
 */
export const noticeActor = defineActor({
  protocol: protocol('notices', {}),
  start(context, { store, log, send }: NoticeArgs) {
    /** The attempts in progress, with the tenant and target of each. */
    const sending = new Map<AbortController, string>();
    let isClaiming = false;

    function claim(): void {
      if (isClaiming || sending.size >= MAX_SENDING) return;
      isClaiming = true;
      const busy = [...Map.groupBy(sending.values(), String)].flatMap(([key, all]) => (all.length < MAX_PER_RECEIVER ? [] : key));
      context.pipe(store.claimNotice(context.clock.wall(), context.clock.wall() + CLAIM_MS, busy), (result) => {
        isClaiming = false;
        // If the database is unavailable, the next poll tries again.
        if (result.ok && result.value !== null) attempt(result.value);
      });
    }

    function attempt(notice: NoticeRow): void {
      const { id, tenant, target, attempts } = notice;
      const stop = new AbortController();
      const timer = context.after(TIMEOUT_MS, () => stop.abort());
      sending.set(stop, `${tenant} ${target.to}`);
      context.pipe(send(notice, context.clock.wall(), stop.signal), (result) => {
        timer.cancel();
        sending.delete(stop);
        const refused: Refused | null = result.ok ? result.value : { error: errorText(result.error) };
        const error = refused && (stop.signal.aborted ? `there was no response within ${TIMEOUT_MS / 1_000} s` : refused.error);
        const waitMs = Math.max(refused?.waitMs ?? 0, Math.min(5_000 * 1.5 ** (attempts - 1), 3_600_000));
        const nextAt = error === null || waitMs === Infinity || attempts >= MAX_ATTEMPTS ? null : Math.round(context.clock.wall() + waitMs);
        if (error !== null && nextAt === null) log.warn({ id, tenant, to: target.to, error }, 'a notice could not be delivered');
        // If this write is lost, the claim expires and the notice is sent again.
        context.pipe(store.settleNotice({ id, attempts, nextAt, error }), claim);
      });
      claim();
    }

    context.every(POLL_MS, claim);
    context.onStop(() => sending.forEach((_receiver, stop) => stop.abort()));
    return {};
  },
});

function errorText(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(messageOf).join('; ');
  return error instanceof GridError && error.fix !== undefined ? `${error.message}: ${error.fix}` : messageOf(error);
}
