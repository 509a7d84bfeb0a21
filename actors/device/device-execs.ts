import { EXEC, EXEC_WAIT_MS, type ExecAnswer, type ExecOrder } from '#contract/exec/exec.ts';
import type { Reply } from '#runtime/actor/actor.ts';

import type { InferenceParts } from './models/device-inference.ts';

const MAX_PENDING = 1_024;

/** Passes the orders of `corpgrid exec` to the agent, and its answers back. */
export function deviceExecs({ context, args, status, downlink }: Omit<InferenceParts, 'erasures'>) {
  const pending = new Map<string, Reply<ExecAnswer>>();
  let requests = 0;

  function answered(request: string, answer: ExecAnswer): void {
    pending.get(request)?.resolve(answer);
    pending.delete(request);
  }

  function ask(order: ExecOrder, reply: Reply<ExecAnswer>): void {
    if (!status.features.has(EXEC)) return reply.resolve({ refusal: args.hello.capabilities.os === 'linux' ? 'too-old' : 'not-linux' });
    if (status.gate.ownSandbox !== undefined) return reply.resolve({ refusal: 'own-sandbox' });
    if (pending.size >= MAX_PENDING) return reply.resolve({ refusal: 'busy' });
    // With the epoch, a late answer from an earlier session matches no request of this one.
    const request = `${args.session.sessionEpoch}.${(requests += 1)}`;
    pending.set(request, reply);
    context.after(EXEC_WAIT_MS + 5_000, () => answered(request, { pending: true }));
    downlink.send({ type: 'exec', request, order });
  }

  return { ask, answered };
}
