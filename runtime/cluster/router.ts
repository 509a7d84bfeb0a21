import type { Admission } from '#runtime/actor/ref.ts';
import { currentContext } from '#runtime/observe/trace-context.ts';

import { partitionOfEntity } from './assignment.ts';
import { Courier, type CourierOptions, type Envelope } from './courier.ts';
import type { EntityMessage, NodeMessage } from './node-message.ts';
import { type LocalPartition, PartitionRoute, type RouteOptions } from './route.ts';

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

export interface RouterOptions extends RouteOptions, CourierOptions {
  readonly partitions: number;
}

export function createRouter(options: RouterOptions): Router {
  const courier = new Courier(options);
  const counts = { sent: 0, received: 0 };
  let probes = 0;
  const nextProbe = (): number => (probes += 1);
  const routes = Array.from({ length: options.partitions }, (_, partition) => new PartitionRoute(partition, options, courier, nextProbe));

  function routeOf(partition: number): PartitionRoute {
    const route = routes[partition];
    if (route === undefined) throw new RangeError(`there is no partition ${partition}`);
    return route;
  }

  function send(kind: string, id: string, name: string, payload: unknown, ask?: Envelope['ask']): Admission {
    counts.sent += 1;
    const partition = partitionOfEntity(id, options.partitions);
    return routeOf(partition).submit({ kind, id, name, partition, content: { payload }, ask, from: undefined, context: currentContext() });
  }

  return {
    tell: (kind, id, name, payload) => send(kind, id, name, payload),
    ask(kind, id, name, payload, timeoutMs) {
      const { question, answer } = options.asks.open(timeoutMs);
      send(kind, id, name, payload, { question, timeoutMs });
      return answer;
    },
    receive(from, message) {
      counts.received += 1;
      routeOf(message.partition).receive(from, message);
    },
    probe: (from, { partition, probe }) => routeOf(partition).probe(from, probe),
    bounced: (from, bounce) => routeOf(bounce.message.partition).bounced(from, bounce),
    probed: (from, partition, probe) => routeOf(partition).probed(from, probe),
    learn: (partition, epoch, owner) => routeOf(partition).learn(epoch, owner),
    setLocal: (partition, own) => routeOf(partition).setLocal(own),
    flush: (node) => routes.forEach((route) => route.retry(node)),
    probeAgain: () => routes.forEach((route) => route.probeAgain()),
    forget: (node) => routes.forEach((route) => route.forget(node)),
    died: () => routes.forEach((route) => route.bounceWaiting()),
    lost: (messages) => messages.forEach((message) => courier.lost(message)),
    counts: () => ({ ...counts, ...courier.counts, waiting: routes.reduce((n, { waiting }) => n + waiting, 0) }),
  };
}
