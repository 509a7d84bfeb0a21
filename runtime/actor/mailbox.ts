import type { PendingAsk } from './pending-ask.ts';

/** A tell or an ask on its way to a handler. */
export interface Message {
  /** Its name in the protocol, which is also the name of its handler. */
  readonly name: string;
  readonly payload: unknown;
  /** Receives the reply. Null for a tell. */
  readonly ask: PendingAsk | null;
  /** The sender's trace context, if the system has tracing. */
  readonly trace: unknown;
  /** For the mailbox only: the message behind this one. */
  next: Message | null;
}

/** An actor's queued messages, as a linked list from the oldest to the newest. */
export class Mailbox {
  #first: Message | null = null;
  #last: Message | null = null;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(message: Message): void {
    if (this.#last === null) this.#first = message;
    else this.#last.next = message;
    this.#last = message;
    this.#length++;
  }

  /** Puts a message in front of all others. */
  unshift(message: Message): void {
    message.next = this.#first;
    this.#first = message;
    this.#last ??= message;
    this.#length++;
  }

  /** Removes and returns the oldest message. */
  shift(): Message | null {
    const message = this.#first;
    if (message === null) return null;
    this.#first = message.next;
    if (this.#first === null) this.#last = null;
    message.next = null;
    this.#length--;
    return message;
  }
}
