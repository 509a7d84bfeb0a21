import type { Admission } from '#runtime/actor/ref.ts';
import { contextOf, currentContext, traceparentOf, within } from '#runtime/observe/trace-context.ts';

import { partitionOfEntity } from './assignment.ts';
import type { BodyCodec } from './body-codec.ts';
import type { EntityHost } from './entity-host.ts';
import type { EntityMessage, NodeMessage } from './node-message.ts';
import type { Peers } from './peers.ts';
import type { PendingAsks } from './pending-asks.ts';
import { errorOf, refusalOf } from './refusals.ts';

/**
 * Brings messages to entities, wherever their partition is owned. A partition, as seen from here:
 *
 * - own: coming (others have read so in the database, and we have not; messages wait) -> activating (they wait) -> active (delivered
 *   at once) -> draining (they wait, those of others go back).
 *   While the lease is overdue an active one is treated as an activating one.
 * - another node's: messages go there with the epoch that we believe in; a node that does not own it at just that epoch sends
 *   them back (`bounced`), in order.
 * - unknown: messages wait, in order, up to a bound; beyond it they are dead letters with the reason `overflow`.
 * - held: the owner changed while messages were on their way to the old one. Until a probe has come back from there, and with it
 *   all bounces, everything waits: nothing overtakes what was sent before it.
 *
 * Delivery is at most once. What was on its way to a node that died is lost, counted, and told. Its sender waits for it no more, and what it
 * sends next goes elsewhere. So it stays lost when that node was only taken for dead: it is not passed on from there, nor taken back here.
 *
 * Order rests on the way back. A tell that a living node cannot send back goes on from there, as that is better than to lose it, and may be overtaken.
 */
export interface Router {
  tell(kind: string, id: string, name: string, payload: unknown): Admission;
  ask(kind: string, id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  receive(from: string, message: EntityMessage): void;
  /** Another node knows a newer owner. What waits here for it goes back before the answer does. */
  probe(from: string, probe: Extract<NodeMessage, { type: 'probe' }>): void;
  bounced(from: string, bounce: Extract<NodeMessage, { type: 'bounced' }>): void;
  probed(from: string, partition: number, probe: number): void;
  /** What is known of a partition from the database or another node; what is older than known is ignored. */
  learn(partition: number, epoch: number, owner: string | null): void;
  setLocal(partition: number, local: LocalPartition | null): void;
  /** Tries what waits for this node, or (undefined) everything. */
  flush(node?: string): void;
  /** Asks again where an answer to a probe is due: the other node may have had no way to give it. */
  probeAgain(): void;
  /** A session to that node is over: nothing of what was sent there comes back. */
  forget(node: string): void;
  /** This node was declared dead: what waits here for others goes back to them now, or nowhere. */
  died(): void;
  /** Messages of a session that is over: those for entities, also on their way back, are dead letters. */
  lost(messages: readonly NodeMessage[]): void;
  counts(): RouterCounts;
}

export interface LocalPartition {
  readonly epoch: number;
  readonly phase: 'activating' | 'active' | 'draining';
}

/** sent + received = delivered + forwarded + returned + deadLettered + waiting. */
export interface RouterCounts {
  readonly sent: number;
  readonly received: number;
  readonly delivered: number;
  readonly forwarded: number;
  readonly returned: number;
  readonly deadLettered: number;
  readonly waiting: number;
}

export interface EntityDeadLetter {
  readonly kind: string;
  readonly id: string;
  readonly name: string;
  /** No room to wait for an owner; lost with a node; the entity did not take it; nobody here knows this kind; no link or codec carries it. */
  readonly reason: 'overflow' | 'lost' | 'refused' | 'no-host' | 'unfit';
  /** Why it is unfit. */
  readonly error?: unknown;
}

export interface RouterOptions {
  readonly me: string;
  readonly partitions: number;
  readonly peers: Pick<Peers, 'send' | 'isUp'>;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  readonly codec: BodyCodec;
  readonly asks: PendingAsks;
  /** Whether this node may use what it owns. */
  readonly isHeld: () => boolean;
  /** It was declared dead, and has not begun another life yet. */
  readonly isDead: () => boolean;
  readonly onDeadLetter: (letter: EntityDeadLetter) => void;
  /** Messages that may wait per partition. */
  readonly capacity?: number;
}

const CAPACITY = 4_096;

/** A message on its way. Its body is made when it leaves this node, or was made by another one. */
interface Parcel {
  readonly kind: string;
  readonly id: string;
  readonly name: string;
  readonly partition: number;
  readonly content: { readonly payload: unknown } | { readonly body: Uint8Array };
  readonly ask: { readonly question: number; readonly timeoutMs: number } | undefined;
  /** Who sent it: another node, or (undefined) this one. */
  readonly from: string | undefined;
  /** Of whoever sent it: what waits goes on amid the work of others. */
  readonly context: ReturnType<typeof currentContext>;
}

interface Route {
  epoch: number;
  owner: string | null;
  /** The last epoch at which it was ours. Once that is over it does not come again. */
  ours: number;
  /** Where messages of ours went last, and at which epoch, while that session lasts. */
  sentTo: { readonly node: string; readonly epoch: number } | undefined;
  /** The probe that is under way, and to whom. */
  held: { readonly node: string; readonly probe: number } | undefined;
  waiting: Parcel[];
  /** So many of the waiting came back from an earlier owner; the next one that comes back stands behind them. */
  returned: number;
}

export function createRouter(options: RouterOptions): Router {
  const { me, peers, hosts, codec, asks, capacity = CAPACITY } = options;
  const routes = Array.from({ length: options.partitions }, (): Route => ({
    epoch: 0,
    owner: null,
    ours: 0,
    sentTo: undefined,
    held: undefined,
    waiting: [],
    returned: 0,
  }));
  const local = new Map<number, LocalPartition>();
  const counts = { sent: 0, received: 0, delivered: 0, forwarded: 0, returned: 0, deadLettered: 0 };
  let probes = 0;

  function routeOf(partition: number): Route {
    const route = routes[partition];
    if (route === undefined) throw new RangeError(`there is no partition ${partition}`);
    return route;
  }

  function submit(parcel: Parcel): Admission {
    const route = routeOf(parcel.partition);
    if (route.waiting.length === 0) {
      const admission = pass(parcel, route);
      if (admission !== 'wait') return admission;
    }
    return enqueue(parcel, route, route.waiting.length);
  }

  function enqueue(parcel: Parcel, route: Route, at: number): Admission {
    // What comes back was admitted before: it is never the one that has to go.
    if (route.waiting.length >= capacity && at === route.waiting.length) {
      bury(parcel, 'overflow');
      return 'full';
    }
    route.waiting.splice(at, 0, parcel);
    return 'accepted';
  }

  /** Delivers or sends it, or says that it has to wait. Never throws: others wait behind it. */
  function pass(parcel: Parcel, route: Route): Admission | 'wait' {
    if (route.held !== undefined) return 'wait';
    const own = local.get(parcel.partition);
    try {
      if (own !== undefined) return own.phase === 'active' && options.isHeld() ? within(parcel.context, () => deliver(parcel)) : 'wait';
      if (route.owner === null || route.owner === me || !peers.isUp(route.owner)) return 'wait';
      return forward(parcel, route, route.owner);
    } catch (error) {
      return bury(parcel, 'unfit', error);
    }
  }

  function deliver(parcel: Parcel): Admission {
    const { kind, id, name, ask, from } = parcel;
    const host = hosts.get(kind);
    if (host === undefined) return bury(parcel, 'no-host');
    if (ask === undefined) {
      const admission = host.tell(id, name, payloadOf(parcel));
      if (admission !== 'accepted') bury(parcel, 'refused');
      else counts.delivered += 1;
      return admission;
    }
    if (from !== undefined || asks.isOpen(ask.question)) {
      host
        .ask(id, name, payloadOf(parcel), ask.timeoutMs)
        .then((value) => {
          if (from === undefined) asks.answered(ask.question, value);
          else peers.send(from, { type: 'answer', question: ask.question, body: codec.encode(value) });
        })
        // Also of an answer that no link carries.
        .catch((error: unknown) => {
          if (from === undefined) asks.refused(ask.question, error);
          else peers.send(from, refusalOf(ask.question, error));
        });
    }
    counts.delivered += 1;
    return 'accepted';
  }

  function forward(parcel: Parcel, route: Route, owner: string): Admission | 'wait' {
    const { ask } = parcel;
    // A full window is room that comes back: the message waits here, where the bound is.
    if (peers.send(owner, messageOf(parcel, route.epoch)) !== 'accepted') return 'wait';
    counts.forwarded += 1;
    if (route.sentTo?.node !== owner || route.sentTo.epoch !== route.epoch) route.sentTo = { node: owner, epoch: route.epoch };
    if (ask !== undefined) asks.sentTo(ask.question, owner);
    return 'accepted';
  }

  function messageOf(parcel: Parcel, epoch: number): EntityMessage {
    const { kind, id, name, partition, ask, context } = parcel;
    const traceparent = traceparentOf(context);
    const body = bodyOf(parcel);
    return { type: 'entity', kind, id, partition, epoch, name, body, ...(ask && { ask }), ...(traceparent && { traceparent }) };
  }

  function payloadOf({ content }: Parcel): unknown {
    return 'payload' in content ? content.payload : codec.decode(content.body);
  }

  function bodyOf({ content }: Parcel): Uint8Array {
    return 'body' in content ? content.body : codec.encode(content.payload);
  }

  function bury(
    { kind, id, name, ask, from }: Pick<Parcel, 'kind' | 'id' | 'name' | 'ask' | 'from'>,
    reason: EntityDeadLetter['reason'],
    error?: unknown,
  ): Admission {
    counts.deadLettered += 1;
    if (ask !== undefined) {
      const refusal = refusalOf(ask.question, error, `${kind} ${id} did not take '${name}': ${reason}`);
      if (from === undefined) asks.refused(ask.question, errorOf(refusal));
      else peers.send(from, refusal);
    }
    options.onDeadLetter({ kind, id, name, reason, ...(error !== undefined && { error }) });
    return 'closed';
  }

  function flushOne(partition: number): void {
    const route = routeOf(partition);
    let done = 0;
    for (const parcel of route.waiting) {
      if (pass(parcel, route) === 'wait') break;
      done += 1;
    }
    if (done > 0) route.waiting.splice(0, done);
    route.returned = Math.max(0, route.returned - done);
  }

  function changeOwner(partition: number, epoch: number, owner: string | null): void {
    const route = routeOf(partition);
    if (epoch < route.epoch || (epoch === route.epoch && owner === route.owner)) return;
    const wasMine = route.owner === me;
    route.epoch = epoch;
    route.owner = owner;
    hold(partition, route);
    // It was on its way to us, and is another's.
    if (wasMine && owner !== me) giveBack(partition);
  }

  function hold(partition: number, route: Route): void {
    const { sentTo } = route;
    if (route.held !== undefined || sentTo === undefined) return;
    if (sentTo.node === route.owner && sentTo.epoch === route.epoch) return;
    route.sentTo = undefined;
    const probe = (probes += 1);
    // Where there is no room for it now, `probeAgain` finds some.
    if (peers.send(sentTo.node, { type: 'probe', partition, probe }) !== 'closed') route.held = { node: sentTo.node, probe };
  }

  /** As told to who sent us what we do not take. Told that a partition which we have lost is still ours, it would send that again at once. */
  function otherOwner({ owner }: Route): string | null {
    return owner === me ? null : owner;
  }

  /** Whether a message of another node that cannot go back to it may go on from here. An answer would not find its way. */
  function mayGoOn({ ask }: Pick<Parcel | EntityMessage, 'ask'>): boolean {
    return ask === undefined && !options.isDead();
  }

  /** Sends back what waits for others (for all, or one): they number their questions, and know the order of what they sent. */
  function giveBack(partition: number, to?: string): void {
    const route = routeOf(partition);
    const { epoch } = route;
    const owner = otherOwner(route);
    route.waiting = route.waiting.filter((parcel) => {
      const { from } = parcel;
      if (from === undefined || (to !== undefined && from !== to)) return true;
      if (mayGoOn(parcel) && !peers.isUp(from)) return true;
      const message = messageOf(parcel, epoch);
      const taken = peers.send(from, { type: 'bounced', message, epoch, owner }) === 'accepted';
      if (taken) counts.returned += 1;
      else if (mayGoOn(parcel)) return true;
      else bury(parcel, 'lost');
      return false;
    });
  }

  return {
    tell(kind, id, name, payload) {
      counts.sent += 1;
      const partition = partitionOfEntity(id, options.partitions);
      return submit({ kind, id, name, partition, content: { payload }, ask: undefined, from: undefined, context: currentContext() });
    },
    ask(kind, id, name, payload, timeoutMs) {
      counts.sent += 1;
      const { question, answer } = asks.open(timeoutMs);
      const partition = partitionOfEntity(id, options.partitions);
      submit({ kind, id, name, partition, content: { payload }, ask: { question, timeoutMs }, from: undefined, context: currentContext() });
      return answer;
    },
    receive(from, message) {
      counts.received += 1;
      const { kind, id, name, partition, epoch, body, ask } = message;
      const own = local.get(partition);
      const route = routeOf(partition);
      // An epoch is given once: who names a newer one has read in the database that it is ours, and we have not had its answer yet.
      if (own === undefined && epoch > route.epoch) changeOwner(partition, epoch, me);
      const isComing = own === undefined && route.owner === me && route.epoch === epoch && epoch > route.ours && !options.isDead();
      if (!isComing && (own?.epoch !== epoch || own.phase === 'draining')) {
        const known =
          own === undefined
            ? { epoch: route.epoch, owner: otherOwner(route) }
            : { epoch: own.epoch, owner: own.phase === 'draining' ? null : me };
        if (peers.send(from, { type: 'bounced', message, epoch: known.epoch, owner: known.owner }) === 'accepted') {
          counts.returned += 1;
          return;
        }
        if (!mayGoOn(message)) return void bury({ ...message, ask, from }, 'lost');
      }
      submit({ kind, id, name, partition, content: { body }, ask, from, context: contextOf(message.traceparent) });
    },
    probe(from, { partition, probe }) {
      giveBack(partition, from);
      // What had no room to go back goes on from here: nothing may overtake it. It is asked again.
      if (!routeOf(partition).waiting.some((parcel) => parcel.from === from)) peers.send(from, { type: 'probed', partition, probe });
    },
    bounced(from, { message, epoch, owner }) {
      const { kind, id, name, partition, body, ask } = message;
      const route = routeOf(partition);
      // It was counted as sent before; now it is on its way once more.
      counts.forwarded -= 1;
      if (route.sentTo?.node !== from && route.held?.node !== from) return void bury({ ...message, ask, from: undefined }, 'lost');
      if (ask !== undefined) asks.sentTo(ask.question, undefined);
      const at = route.returned;
      route.returned += 1;
      enqueue({ kind, id, name, partition, content: { body }, ask, from: undefined, context: contextOf(message.traceparent) }, route, at);
      // The one who sent it back does not own it at the epoch at which we believed that it did.
      if (route.owner === from && epoch <= route.epoch && owner !== from) route.owner = null;
      changeOwner(partition, epoch, owner);
      hold(partition, route);
      flushOne(partition);
    },
    probed(from, partition, probe) {
      const route = routeOf(partition);
      if (route.held?.node !== from || route.held.probe !== probe) return;
      route.held = undefined;
      flushOne(partition);
    },
    learn(partition, epoch, owner) {
      changeOwner(partition, epoch, owner);
      flushOne(partition);
    },
    setLocal(partition, own) {
      if (own === null || own.phase === 'draining') giveBack(partition);
      if (own === null) local.delete(partition);
      else {
        local.set(partition, own);
        routeOf(partition).ours = own.epoch;
        changeOwner(partition, own.epoch, me);
      }
      flushOne(partition);
    },
    flush(node) {
      routes.forEach((route, partition) => {
        if (route.waiting.length > 0 && (node === undefined || route.owner === node)) flushOne(partition);
      });
    },
    probeAgain() {
      routes.forEach((route, partition) => {
        if (route.held === undefined) return;
        const { node, probe } = route.held;
        if (peers.send(node, { type: 'probe', partition, probe }) !== 'closed') return;
        route.held = undefined;
        flushOne(partition);
      });
    },
    forget(node) {
      routes.forEach((route, partition) => {
        if (route.sentTo?.node === node) route.sentTo = undefined;
        if (route.held?.node !== node) return;
        route.held = undefined;
        flushOne(partition);
      });
    },
    died() {
      for (const partition of routes.keys()) giveBack(partition);
    },
    lost(messages) {
      for (const message of messages) {
        if (message.type === 'entity') {
          counts.forwarded -= 1;
          bury({ ...message, ask: message.ask, from: undefined }, 'lost');
        } else if (message.type === 'bounced') {
          counts.returned -= 1;
          // The number of its question is the other node's.
          bury({ ...message.message, ask: undefined, from: undefined }, 'lost');
        }
      }
    },
    counts: () => ({ ...counts, waiting: routes.reduce((n, { waiting }) => n + waiting.length, 0) }),
  };
}
