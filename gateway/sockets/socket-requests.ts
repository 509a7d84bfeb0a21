import type { Socket } from 'socket.io';

import { hideModels } from '#contract/inference/hidden-models.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { Answer } from '#contract/api/live.ts';
import { isTooDeep } from '#contract/json-depth.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError, statusOf } from '#runtime/errors.ts';

import type { AuditLog } from '../access/audit-log.ts';
import { changesState, denial } from '../access/permissions.ts';
import type { GatewayArgs } from '../context.ts';
import { clientAddress } from '../http/client-address.ts';
import { tooDeep } from '../http/limits.ts';
import { refreshKey } from '../http/recheck-key.ts';
import { authenticate, problemOf } from '../http/requests.ts';

/** The client of a socket. */
export interface Visitor {
  readonly key: string | undefined;
  readonly principal: Principal;
}

/** Registers the handler of an event. Its result is the answer. */
type On = (event: string, handle: (payload: unknown, by: Principal) => unknown) => void;

/** Splits the arguments of an event. A client that asks for no acknowledgement receives a failure as a `problem` event. */
function requestOf(socket: Socket, sent: readonly unknown[]): { payload: unknown; reply: (answer: Answer<unknown>) => void } {
  const acknowledge = sent.at(-1);
  if (typeof acknowledge === 'function') return { payload: sent.slice(0, -1)[0], reply: (answer) => void acknowledge(answer) };
  return { payload: sent[0], reply: (answer) => void (answer.ok || socket.emit('problem', answer.error)) };
}

/** Every request is authenticated and authorised again, audited if it changes state, and acknowledged whether it succeeds or not. */
export function serveRequests(socket: Socket, args: GatewayArgs, audit: Pick<AuditLog, 'record'>): On {
  const { tenants, services } = args;
  const { key, principal } = socket.data as Visitor;
  const events = new Set<unknown>();
  socket.onAny((event: unknown, ...sent: unknown[]) => {
    if (events.has(event)) return;
    const error = new GridError('NOT_FOUND', `there is no event ${JSON.stringify(String(event).slice(0, 100))}`, {
      fix: `use one of these: ${[...events].join(', ')}`,
    });
    requestOf(socket, sent).reply({ ok: false, error: problemOf(error) });
  });

  return (event, handle) => {
    const action = `socket ${event}`;
    const writes = changesState(action);
    events.add(event);
    socket.on(event, (...sent: unknown[]) => {
      const { payload, reply } = requestOf(socket, sent);
      const record = (status: number, response?: unknown): void => {
        const address = clientAddress(socket.handshake.address, socket.handshake.headers, args.trustedProxies);
        if (writes) audit.record({ action, requestId: args.randomId(), address, by: principal, body: payload, status, response });
      };
      (writes ? refreshKey(tenants, key) : Promise.resolve())
        .then(() => authenticate(tenants, key))
        .then((current) => {
          const refusal = denial(principal, action) ?? (isTooDeep(payload) ? tooDeep() : undefined);
          return refusal === undefined ? handle(payload, current) : Promise.reject(refusal);
        })
        .then((value) => {
          record(200, value);
          reply({ ok: true, value: hideModels(value, principal.models) });
        })
        .catch((error: unknown) => {
          if (!Refusal.is(error)) services.log.error({ error, event }, 'socket request failed');
          record(statusOf(error), problemOf(error));
          reply({ ok: false, error: problemOf(error) });
        });
    });
  };
}
