import type { Admission } from '#runtime/actor/ref.ts';
import { contextOf, currentContext, traceparentOf } from '#runtime/observe/trace-context.ts';

import type { BodyCodec } from './body-codec.ts';
import type { EntityKey } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';
import type { EntityMessage, NodeMessage } from './node-message.ts';
import type { Peers } from './peers.ts';
import type { PendingAsks } from './pending-asks.ts';
import { errorOf, refusalOf } from './refusals.ts';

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

export interface CourierOptions {
  readonly peers: Pick<Peers, 'send' | 'isUp'>;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  readonly codec: BodyCodec;
  readonly asks: PendingAsks;
  readonly onDeadLetter: (letter: EntityDeadLetter) => void;
}

/** A message in transit. Its body is encoded when it leaves this node, or was encoded by another. */
export interface Envelope extends EntityKey {
  readonly name: string;
  readonly content: { readonly payload: unknown } | { readonly body: Uint8Array };
  /** Undefined for a tell. `question` is the number by which the sender matches the reply. */
  readonly ask: { readonly question: number; readonly timeoutMs: number } | undefined;
  /** The node that sent the message; undefined for this node. */
  readonly from: string | undefined;
  /** The sender's trace context, because a waiting message is sent later during unrelated work. */
  readonly context: ReturnType<typeof currentContext>;
}

/** The four ways in which a message leaves the router: delivered, forwarded, returned or as a dead letter. It counts each. */
export class Courier {
  readonly counts = { delivered: 0, forwarded: 0, returned: 0, deadLettered: 0 };
  readonly #options: CourierOptions;

  constructor(options: CourierOptions) {
    this.#options = options;
  }

  deliver(envelope: Envelope): Admission {
    const { hosts, peers, codec, asks } = this.#options;
    const { kind, id, name, ask, from } = envelope;
    const host = hosts.get(kind);
    if (host === undefined) return this.deadLetter(envelope, 'no-host');
    if (ask === undefined) {
      const admission = host.tell(id, name, this.#payloadOf(envelope));
      if (admission !== 'accepted') this.deadLetter(envelope, 'refused');
      else this.counts.delivered += 1;
      return admission;
    }
    if (from !== undefined || asks.isOpen(ask.question)) {
      host
        .ask(id, name, this.#payloadOf(envelope), ask.timeoutMs)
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
    this.counts.delivered += 1;
    return 'accepted';
  }

  /** False if the link did not take it. */
  forward(envelope: Envelope, owner: string, epoch: number): boolean {
    const { peers, asks } = this.#options;
    if (peers.send(owner, this.messageOf(envelope, epoch)) !== 'accepted') return false;
    this.counts.forwarded += 1;
    if (envelope.ask !== undefined) asks.sentTo(envelope.ask.question, owner);
    return true;
  }

  /** Returns a message to the node that sent it, with the owner that this node knows. False if the link did not take it. */
  bounce(to: string, message: EntityMessage, epoch: number, owner: string | null): boolean {
    if (this.#options.peers.send(to, { type: 'bounced', message, epoch, owner }) !== 'accepted') return false;
    this.counts.returned += 1;
    return true;
  }

  /** A message that was counted as forwarded or returned has not arrived. */
  lost(message: NodeMessage): void {
    if (message.type === 'entity') {
      this.counts.forwarded -= 1;
      this.deadLetter({ ...message, ask: message.ask, from: undefined }, 'lost');
    } else if (message.type === 'bounced') {
      this.counts.returned -= 1;
      // The ask's number (`question`) was issued by the other node, so no local ask may be refused under it.
      this.deadLetter({ ...message.message, ask: undefined, from: undefined }, 'lost');
    }
  }

  /** A message that was counted as forwarded is in transit again. */
  takeBack({ ask }: EntityMessage): void {
    this.counts.forwarded -= 1;
    if (ask !== undefined) this.#options.asks.sentTo(ask.question, undefined);
  }

  deadLetter(
    { kind, id, name, ask, from }: Pick<Envelope, 'kind' | 'id' | 'name' | 'ask' | 'from'>,
    reason: EntityDeadLetter['reason'],
    error?: unknown,
  ): Admission {
    const { asks, peers, onDeadLetter } = this.#options;
    this.counts.deadLettered += 1;
    if (ask !== undefined) {
      const refusal = refusalOf(ask.question, error, `${kind} ${id} did not accept '${name}': ${reason}`);
      if (from === undefined) asks.refused(ask.question, errorOf(refusal));
      else peers.send(from, refusal);
    }
    onDeadLetter({ kind, id, name, reason, ...(error !== undefined && { error }) });
    return 'closed';
  }

  messageOf(envelope: Envelope, epoch: number): EntityMessage {
    const { kind, id, name, partition, content, ask, context } = envelope;
    const traceparent = traceparentOf(context);
    const body = 'body' in content ? content.body : this.#options.codec.encode(content.payload);
    return { type: 'entity', kind, id, partition, epoch, name, body, ...(ask && { ask }), ...(traceparent && { traceparent }) };
  }

  #payloadOf({ content }: Envelope): unknown {
    return 'payload' in content ? content.payload : this.#options.codec.decode(content.body);
  }
}

export function envelopeOf({ kind, id, name, partition, body, ask, traceparent }: EntityMessage, from: string | undefined): Envelope {
  return { kind, id, name, partition, content: { body }, ask, from, context: contextOf(traceparent) };
}
