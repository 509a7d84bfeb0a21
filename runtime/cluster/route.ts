import type { Admission } from '#runtime/actor/ref.ts';
import { within } from '#runtime/observe/trace-context.ts';

import { type Courier, type CourierOptions, type Envelope, envelopeOf } from './courier.ts';
import type { EntityMessage, NodeMessage } from './node-message.ts';

export interface LocalPartition {
  readonly epoch: number;
  readonly phase: 'activating' | 'active' | 'draining';
}

export interface RouteOptions extends Pick<CourierOptions, 'peers'> {
  readonly me: string;
  /** Whether this node's lease is valid. Without it, the node must not deliver messages to the entities of its partitions. */
  readonly isHeld: () => boolean;
  /** Whether this node was declared dead and has not started a new incarnation yet. */
  readonly isDead: () => boolean;
  /** Messages that may wait per partition. */
  readonly capacity?: number;
}

const MAX_WAITING_MESSAGES = 4_096;

/** This node's view of one partition, and the messages that wait for it. router.ts describes the states. */
export class PartitionRoute {
  readonly #partition: number;
  readonly #options: RouteOptions;
  readonly #courier: Courier;
  readonly #nextProbe: () => number;
  #epoch = 0;
  #owner: string | null = null;
  #local: LocalPartition | null = null;
  /** The last epoch at which this node owned the partition. It never recurs. */
  #lastOwnedEpoch = 0;
  /** The node and epoch to which our messages were last sent, while that session lasts. */
  #sentTo: { readonly node: string; readonly epoch: number } | undefined;
  /** A marker sent to the former owner. Messages wait for its reply, which shows that all bounced ones have returned. */
  #pendingProbe: { readonly node: string; readonly probe: number } | undefined;
  #waiting: Envelope[] = [];
  /** How many of the waiting messages bounced from an earlier owner. The next bounce is queued after them. */
  #bouncedCount = 0;

  constructor(partition: number, options: RouteOptions, courier: Courier, nextProbe: () => number) {
    this.#partition = partition;
    this.#options = options;
    this.#courier = courier;
    this.#nextProbe = nextProbe;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  submit(envelope: Envelope): Admission {
    if (this.#waiting.length === 0) {
      const admission = this.#tryDispatch(envelope);
      if (admission !== 'wait') return admission;
    }
    return this.#enqueue(envelope, this.#waiting.length);
  }

  receive(from: string, message: EntityMessage): void {
    const { me, isDead } = this.#options;
    const { epoch, ask } = message;
    const own = this.#local;
    // Epochs are unique, so a sender with a newer one has read that the partition is ours before our own query returned.
    if (own === null && epoch > this.#epoch) this.#changeOwner(epoch, me);
    const isBecomingLocal = own === null && this.#owner === me && this.#epoch === epoch && epoch > this.#lastOwnedEpoch && !isDead();
    if (!isBecomingLocal && (own?.epoch !== epoch || own.phase === 'draining')) {
      const owner = own === null ? this.#otherOwner() : own.phase === 'draining' ? null : me;
      if (this.#courier.bounce(from, message, own?.epoch ?? this.#epoch, owner)) return;
      if (!this.#mayForward(message)) return void this.#courier.deadLetter({ ...message, ask, from }, 'lost');
    }
    this.submit(envelopeOf(message, from));
  }

  probe(from: string, probe: number): void {
    this.bounceWaiting(from);
    // Messages that could not be returned are forwarded from here and must not be overtaken. The sender repeats the probe.
    if (this.#waiting.some((envelope) => envelope.from === from)) return;
    this.#options.peers.send(from, { type: 'probed', partition: this.#partition, probe });
  }

  bounced(from: string, { message, epoch, owner }: Extract<NodeMessage, { type: 'bounced' }>): void {
    if (this.#sentTo?.node !== from && this.#pendingProbe?.node !== from) return this.#courier.lost(message);
    this.#courier.takeBack(message);
    const at = this.#bouncedCount;
    this.#bouncedCount += 1;
    this.#enqueue(envelopeOf(message, undefined), at);
    // The node that bounced it does not own the partition at the expected epoch.
    if (this.#owner === from && epoch <= this.#epoch && owner !== from) this.#owner = null;
    this.#changeOwner(epoch, owner);
    this.#probeFormerOwner();
    this.#flush();
  }

  probed(from: string, probe: number): void {
    if (this.#pendingProbe?.node === from && this.#pendingProbe.probe === probe) this.#endProbe();
  }

  learn(epoch: number, owner: string | null): void {
    this.#changeOwner(epoch, owner);
    this.#flush();
  }

  setLocal(own: LocalPartition | null): void {
    if (own === null || own.phase === 'draining') this.bounceWaiting();
    this.#local = own;
    if (own !== null) {
      this.#lastOwnedEpoch = own.epoch;
      this.#changeOwner(own.epoch, this.#options.me);
    }
    this.#flush();
  }

  retry(node?: string): void {
    if (this.#waiting.length > 0 && (node === undefined || this.#owner === node)) this.#flush();
  }

  probeAgain(): void {
    if (this.#pendingProbe !== undefined && !this.#sendProbe(this.#pendingProbe)) this.#endProbe();
  }

  forget(node: string): void {
    if (this.#sentTo?.node === node) this.#sentTo = undefined;
    if (this.#pendingProbe?.node === node) this.#endProbe();
  }

  /** Returns waiting messages to their nodes (all, or one), because those number their asks and know the order of their messages. */
  bounceWaiting(to?: string): void {
    const courier = this.#courier;
    const epoch = this.#epoch;
    const owner = this.#otherOwner();
    this.#waiting = this.#waiting.filter((envelope) => {
      const { from } = envelope;
      if (from === undefined || (to !== undefined && from !== to)) return true;
      if (this.#mayForward(envelope) && !this.#options.peers.isUp(from)) return true;
      if (courier.bounce(from, courier.messageOf(envelope, epoch), epoch, owner)) return false;
      if (this.#mayForward(envelope)) return true;
      courier.deadLetter(envelope, 'lost');
      return false;
    });
  }

  #enqueue(envelope: Envelope, at: number): Admission {
    // A bounced message was admitted before, so it is never the one that is dropped.
    if (this.#waiting.length >= (this.#options.capacity ?? MAX_WAITING_MESSAGES) && at === this.#waiting.length) {
      this.#courier.deadLetter(envelope, 'overflow');
      return 'full';
    }
    this.#waiting.splice(at, 0, envelope);
    return 'accepted';
  }

  /** Delivers or sends the message, or reports that it must wait. It never throws, because other messages are queued behind it. */
  #tryDispatch(envelope: Envelope): Admission | 'wait' {
    if (this.#pendingProbe !== undefined) return 'wait';
    const { me, peers, isHeld } = this.#options;
    const owner = this.#owner;
    try {
      if (this.#local !== null)
        return this.#local.phase === 'active' && isHeld() ? within(envelope.context, () => this.#courier.deliver(envelope)) : 'wait';
      if (owner === null || owner === me || !peers.isUp(owner)) return 'wait';
      // A full window opens again, so the message waits here, where the queue is bounded.
      if (!this.#courier.forward(envelope, owner, this.#epoch)) return 'wait';
      if (this.#sentTo?.node !== owner || this.#sentTo.epoch !== this.#epoch) this.#sentTo = { node: owner, epoch: this.#epoch };
      return 'accepted';
    } catch (error) {
      return this.#courier.deadLetter(envelope, 'unfit', error);
    }
  }

  #flush(): void {
    let done = 0;
    for (const envelope of this.#waiting) {
      if (this.#tryDispatch(envelope) === 'wait') break;
      done += 1;
    }
    if (done > 0) this.#waiting.splice(0, done);
    this.#bouncedCount = Math.max(0, this.#bouncedCount - done);
  }

  #changeOwner(epoch: number, owner: string | null): void {
    const { me } = this.#options;
    if (epoch < this.#epoch || (epoch === this.#epoch && owner === this.#owner)) return;
    const wasMine = this.#owner === me;
    this.#epoch = epoch;
    this.#owner = owner;
    this.#probeFormerOwner();
    // The partition was coming to this node, but now belongs to another.
    if (wasMine && owner !== me) this.bounceWaiting();
  }

  #probeFormerOwner(): void {
    const sentTo = this.#sentTo;
    if (this.#pendingProbe !== undefined || sentTo === undefined) return;
    if (sentTo.node === this.#owner && sentTo.epoch === this.#epoch) return;
    this.#sentTo = undefined;
    const held = { node: sentTo.node, probe: this.#nextProbe() };
    if (this.#sendProbe(held)) this.#pendingProbe = held;
  }

  /** False if there is no link. If its window is full now, `probeAgain` retries. */
  #sendProbe({ node, probe }: { readonly node: string; readonly probe: number }): boolean {
    return this.#options.peers.send(node, { type: 'probe', partition: this.#partition, probe }) !== 'closed';
  }

  #endProbe(): void {
    this.#pendingProbe = undefined;
    this.#flush();
  }

  /** The owner to report in a bounce. If this node named itself for a partition that it has lost, the sender would resend at once. */
  #otherOwner(): string | null {
    return this.#owner === this.#options.me ? null : this.#owner;
  }

  /** Whether a message that cannot be returned to its node may be forwarded from here. The reply to an ask could not be routed back. */
  #mayForward({ ask }: Pick<Envelope | EntityMessage, 'ask'>): boolean {
    return ask === undefined && !this.#options.isDead();
  }
}
