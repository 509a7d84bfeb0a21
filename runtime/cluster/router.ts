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
 * Routes messages to entities, on whichever node owns their partition. This node sees a partition as:
 *
 * - own: coming (others have read that from the database but this node has not; messages wait) -> activating (they wait) -> active (they
 *   are delivered) -> draining (they wait, and those of other nodes bounce). While the lease is overdue, an active partition is treated as
 *   activating.
 * - another node's: messages are sent there with the expected epoch. A node that does not own the partition at exactly that epoch returns
 *   them (`bounced`), in order.
 * - unknown: messages wait in order, up to a bound. Beyond it they become dead letters with the reason `overflow`.
 * - held: the owner changed while messages were in transit to the old one. All messages wait until a probe has returned from there, and
 *   with it all bounces, so that none overtakes an earlier one.
 *
 * Delivery is at most once. A message in transit to a node that died is lost, counted and reported, and the sender's next messages go
 * elsewhere. It therefore stays lost even if that node was wrongly declared dead: it is neither forwarded from there nor taken back here.
 *
 * Ordering depends on bounces. If a live node cannot return a tell, it forwards it instead of losing it, and later messages may overtake
 * it.
 */
export interface Router {
  tell(kind: string, id: string, name: string, payload: unknown): Admission;
  ask(kind: string, id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  receive(from: string, message: EntityMessage): void;
  /** Another node knows a newer owner. Its waiting messages are returned before the reply. */
  probe(from: string, probe: Extract<NodeMessage, { type: 'probe' }>): void;
  bounced(from: string, bounce: Extract<NodeMessage, { type: 'bounced' }>): void;
  probed(from: string, partition: number, probe: number): void;
  /** Records a partition's owner from the database or another node. Older information is ignored. */
  learn(partition: number, epoch: number, owner: string | null): void;
  setLocal(partition: number, local: LocalPartition | null): void;
  /** Retries the messages that wait for this node, or all if it is undefined. */
  flush(node?: string): void;
  /** Repeats unanswered probes, because the other node may have had no link for the reply. */
  probeAgain(): void;
  /** A session to that node has ended, so no message that was sent there will bounce. */
  forget(node: string): void;
  /** This node was declared dead. Waiting messages of other nodes are returned now, or dropped. */
  died(): void;
  /** Takes the undelivered messages of an ended session. Those for entities, including bounces, become dead letters. */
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
  /**
   * In order: the queue for an owner was full; it was lost with a node; the entity refused it; the kind is unknown here; it cannot be
   * encoded.
   */
  readonly reason: 'overflow' | 'lost' | 'refused' | 'no-host' | 'unfit';
  /** Why it cannot be encoded. */
  readonly error?: unknown;
}

export interface RouterOptions {
  readonly me: string;
  readonly partitions: number;
  readonly peers: Pick<Peers, 'send' | 'isUp'>;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  readonly codec: BodyCodec;
  readonly asks: PendingAsks;
  /** Whether this node's lease is valid. Without it, the node must not deliver messages to the entities of its partitions. */
  readonly isHeld: () => boolean;
  /** Whether this node was declared dead and has not started a new incarnation yet. */
  readonly isDead: () => boolean;
  readonly onDeadLetter: (letter: EntityDeadLetter) => void;
  /** Messages that may wait per partition. */
  readonly capacity?: number;
}

const CAPACITY = 4_096;

/** A message in transit. Its body is encoded when it leaves this node, or was encoded by another. */
interface Envelope {
  readonly kind: string;
  readonly id: string;
  readonly name: string;
  readonly partition: number;
  readonly content: { readonly payload: unknown } | { readonly body: Uint8Array };
  readonly ask: { readonly question: number; readonly timeoutMs: number } | undefined;
  /** Who sent it: another node, or (undefined) this one. */
  readonly from: string | undefined;
  /** The sender's trace context, because a waiting message is sent later during unrelated work. */
  readonly context: ReturnType<typeof currentContext>;
}

interface Route {
  epoch: number;
  owner: string | null;
  /** The last epoch at which this node owned the partition. It never recurs. */
  ours: number;
  /** The node and epoch to which our messages were last sent, while that session lasts. */
  sentTo: { readonly node: string; readonly epoch: number } | undefined;
  /** The outstanding probe, and its recipient. */
  held: { readonly node: string; readonly probe: number } | undefined;
  waiting: Envelope[];
  /** How many of the waiting messages bounced from an earlier owner. The next bounce is queued after them. */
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

  function submit(envelope: Envelope): Admission {
    const route = routeOf(envelope.partition);
    if (route.waiting.length === 0) {
      const admission = pass(envelope, route);
      if (admission !== 'wait') return admission;
    }
    return enqueue(envelope, route, route.waiting.length);
  }

  function enqueue(envelope: Envelope, route: Route, at: number): Admission {
    // A bounced message was admitted before, so it is never the one that is dropped.
    if (route.waiting.length >= capacity && at === route.waiting.length) {
      recordDeadLetter(envelope, 'overflow');
      return 'full';
    }
    route.waiting.splice(at, 0, envelope);
    return 'accepted';
  }

  /** Delivers or sends the message, or reports that it must wait. It never throws, because other messages are queued behind it. */
  function pass(envelope: Envelope, route: Route): Admission | 'wait' {
    if (route.held !== undefined) return 'wait';
    const own = local.get(envelope.partition);
    try {
      if (own !== undefined) return own.phase === 'active' && options.isHeld() ? within(envelope.context, () => deliver(envelope)) : 'wait';
      if (route.owner === null || route.owner === me || !peers.isUp(route.owner)) return 'wait';
      return forward(envelope, route, route.owner);
    } catch (error) {
      return recordDeadLetter(envelope, 'unfit', error);
    }
  }

  function deliver(envelope: Envelope): Admission {
    const { kind, id, name, ask, from } = envelope;
    const host = hosts.get(kind);
    if (host === undefined) return recordDeadLetter(envelope, 'no-host');
    if (ask === undefined) {
      const admission = host.tell(id, name, payloadOf(envelope));
      if (admission !== 'accepted') recordDeadLetter(envelope, 'refused');
      else counts.delivered += 1;
      return admission;
    }
    if (from !== undefined || asks.isOpen(ask.question)) {
      host
        .ask(id, name, payloadOf(envelope), ask.timeoutMs)
        .then((value) => {
          if (from === undefined) asks.answered(ask.question, value);
          else peers.send(from, { type: 'answer', question: ask.question, body: codec.encode(value) });
        })
        // This also covers a reply that the link cannot carry.
        .catch((error: unknown) => {
          if (from === undefined) asks.refused(ask.question, error);
          else peers.send(from, refusalOf(ask.question, error));
        });
    }
    counts.delivered += 1;
    return 'accepted';
  }

  function forward(envelope: Envelope, route: Route, owner: string): Admission | 'wait' {
    const { ask } = envelope;
    // A full window opens again, so the message waits here, where the queue is bounded.
    if (peers.send(owner, messageOf(envelope, route.epoch)) !== 'accepted') return 'wait';
    counts.forwarded += 1;
    if (route.sentTo?.node !== owner || route.sentTo.epoch !== route.epoch) route.sentTo = { node: owner, epoch: route.epoch };
    if (ask !== undefined) asks.sentTo(ask.question, owner);
    return 'accepted';
  }

  function messageOf(envelope: Envelope, epoch: number): EntityMessage {
    const { kind, id, name, partition, ask, context } = envelope;
    const traceparent = traceparentOf(context);
    const body = bodyOf(envelope);
    return { type: 'entity', kind, id, partition, epoch, name, body, ...(ask && { ask }), ...(traceparent && { traceparent }) };
  }

  function payloadOf({ content }: Envelope): unknown {
    return 'payload' in content ? content.payload : codec.decode(content.body);
  }

  function bodyOf({ content }: Envelope): Uint8Array {
    return 'body' in content ? content.body : codec.encode(content.payload);
  }

  function recordDeadLetter(
    { kind, id, name, ask, from }: Pick<Envelope, 'kind' | 'id' | 'name' | 'ask' | 'from'>,
    reason: EntityDeadLetter['reason'],
    error?: unknown,
  ): Admission {
    counts.deadLettered += 1;
    if (ask !== undefined) {
      const refusal = refusalOf(ask.question, error, `${kind} ${id} did not accept '${name}': ${reason}`);
      if (from === undefined) asks.refused(ask.question, errorOf(refusal));
      else peers.send(from, refusal);
    }
    options.onDeadLetter({ kind, id, name, reason, ...(error !== undefined && { error }) });
    return 'closed';
  }

  function flushOne(partition: number): void {
    const route = routeOf(partition);
    let done = 0;
    for (const envelope of route.waiting) {
      if (pass(envelope, route) === 'wait') break;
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
    // The partition was coming to this node, but now belongs to another.
    if (wasMine && owner !== me) bounceWaiting(partition);
  }

  function hold(partition: number, route: Route): void {
    const { sentTo } = route;
    if (route.held !== undefined || sentTo === undefined) return;
    if (sentTo.node === route.owner && sentTo.epoch === route.epoch) return;
    route.sentTo = undefined;
    const probe = (probes += 1);
    // If the window is full now, `probeAgain` retries.
    if (peers.send(sentTo.node, { type: 'probe', partition, probe }) !== 'closed') route.held = { node: sentTo.node, probe };
  }

  /** The owner to report in a bounce. If this node named itself for a partition that it has lost, the sender would resend at once. */
  function otherOwner({ owner }: Route): string | null {
    return owner === me ? null : owner;
  }

  /** Whether a message that cannot be returned to its node may be forwarded from here. The reply to an ask could not be routed back. */
  function mayForward({ ask }: Pick<Envelope | EntityMessage, 'ask'>): boolean {
    return ask === undefined && !options.isDead();
  }

  /** Returns waiting messages to their nodes (all, or one), because those number their asks and know the order of their messages. */
  function bounceWaiting(partition: number, to?: string): void {
    const route = routeOf(partition);
    const { epoch } = route;
    const owner = otherOwner(route);
    route.waiting = route.waiting.filter((envelope) => {
      const { from } = envelope;
      if (from === undefined || (to !== undefined && from !== to)) return true;
      if (mayForward(envelope) && !peers.isUp(from)) return true;
      const message = messageOf(envelope, epoch);
      const taken = peers.send(from, { type: 'bounced', message, epoch, owner }) === 'accepted';
      if (taken) counts.returned += 1;
      else if (mayForward(envelope)) return true;
      else recordDeadLetter(envelope, 'lost');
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
      // Epochs are unique, so a sender with a newer one has read that the partition is ours before our own query returned.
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
        if (!mayForward(message)) return void recordDeadLetter({ ...message, ask, from }, 'lost');
      }
      submit({ kind, id, name, partition, content: { body }, ask, from, context: contextOf(message.traceparent) });
    },
    probe(from, { partition, probe }) {
      bounceWaiting(partition, from);
      // Messages that could not be returned are forwarded from here and must not be overtaken. The sender repeats the probe.
      if (!routeOf(partition).waiting.some((envelope) => envelope.from === from)) peers.send(from, { type: 'probed', partition, probe });
    },
    bounced(from, { message, epoch, owner }) {
      const { kind, id, name, partition, body, ask } = message;
      const route = routeOf(partition);
      // The message was counted as forwarded, and is now in transit again.
      counts.forwarded -= 1;
      if (route.sentTo?.node !== from && route.held?.node !== from)
        return void recordDeadLetter({ ...message, ask, from: undefined }, 'lost');
      if (ask !== undefined) asks.sentTo(ask.question, undefined);
      const at = route.returned;
      route.returned += 1;
      enqueue({ kind, id, name, partition, content: { body }, ask, from: undefined, context: contextOf(message.traceparent) }, route, at);
      // The node that bounced it does not own the partition at the expected epoch.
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
      if (own === null || own.phase === 'draining') bounceWaiting(partition);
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
      for (const partition of routes.keys()) bounceWaiting(partition);
    },
    lost(messages) {
      for (const message of messages) {
        if (message.type === 'entity') {
          counts.forwarded -= 1;
          recordDeadLetter({ ...message, ask: message.ask, from: undefined }, 'lost');
        } else if (message.type === 'bounced') {
          counts.returned -= 1;
          // The number of its ask belongs to the other node.
          recordDeadLetter({ ...message.message, ask: undefined, from: undefined }, 'lost');
        }
      }
    },
    counts: () => ({ ...counts, waiting: routes.reduce((n, { waiting }) => n + waiting.length, 0) }),
  };
}
