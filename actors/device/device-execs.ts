import { EXEC_WAIT_MS, type ExecAnswer, type ExecOrder } from '#contract/exec/exec.ts';
import type { Reply } from '#runtime/actor/actor.ts';

import type { InferenceParts } from './models/device-inference.ts';
import type { TunnelRef } from './tunnel.protocol.ts';

const MAX_PENDING_REQUESTS = 1_024;

/** Passes the orders of `corpgrid exec` to the agent, and its answers back, and the same for the frames of tunnels. */
export function deviceExecs({ context, args, status, downlink }: Omit<InferenceParts, 'erasures'>) {
  const pending = new Map<string, Pick<Reply<ExecAnswer>, 'resolve'>>();
  const tunnels = new Map<string, TunnelRef>();
  let requests = 0;

  function answered(request: string, answer: ExecAnswer): void {
    pending.get(request)?.resolve(answer);
    pending.delete(request);
  }

  function ask(order: ExecOrder, reply: Pick<Reply<ExecAnswer>, 'resolve'>): void {
    if (args.hello.capabilities.os !== 'linux') return reply.resolve({ refusal: 'not-linux' });
    if (status.gate.ownSandbox !== undefined) return reply.resolve({ refusal: 'own-sandbox' });
    if (pending.size >= MAX_PENDING_REQUESTS) return reply.resolve({ refusal: 'busy' });
    // With the epoch, a late answer from an earlier session of the device matches no request of this one.
    const request = `${args.session.sessionEpoch}.${(requests += 1)}`;
    pending.set(request, reply);
    context.after(EXEC_WAIT_MS + 5_000, () => answered(request, { pending: true }));
    downlink.send({ type: 'exec', request, order });
  }

  /** An exec session that publishes ports has one tunnel, and ends with it. The session also ends if a second client attaches. */
  function attach(session: string, client: TunnelRef): void {
    const close = (): void => ask({ session, step: { action: 'close' } }, { resolve: () => undefined });
    if (tunnels.has(session)) return close();
    tunnels.set(session, client);
    context.watch(client, () => {
      tunnels.delete(session);
      close();
    });
  }

  function toAgent(session: string, frame: Uint8Array, client: TunnelRef): void {
    if (tunnels.get(session) === client) downlink.send({ type: 'tunnel', session, frame });
  }

  const toClient = (session: string, frame: Uint8Array): void => void tunnels.get(session)?.fromAgent(frame);
  return { ask, answered, attach, toAgent, toClient };
}
