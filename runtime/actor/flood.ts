import { NONE } from './hot-state.ts';
import { vacant } from './vacant.ts';

/** Marks a block in which each message has its own code, instead of one code for all. */
const SEVERAL = NONE;
/** The number of words of a message with its own code. */
const WORDS = 2;
const FIRST_BLOCK = 16;
/** The ratio of a block's length to that of the previous one. */
const GROWTH = 4;
/** V8 does not move arrays of this size. */
const LARGEST_BLOCK = 16_384;
/**
 * Emptied blocks are reused by any actor, because fresh memory is their main cost. They are held until V8's next full collection, which
 * would have freed them anyway.
 */
let spare = new WeakRef<unknown[][]>([]);

/**
 * The overflow queue of a mailbox, for messages that do not fit into its ring. Each has a code and a body; see `Mailbox`.
 *
 * Messages are stored consecutively in blocks. The last word of a full block points to a larger one, so growth copies nothing. A long queue
 * mostly has one kind of message, so a block stores that code once and otherwise only bodies. This halves the fresh memory, which is the
 * main cost of a queued message. If kinds alternate, each message has its own code. When the queue is empty, its largest blocks are reused
 * by any actor.
 */
export class Flood {
  /** The next message goes to index `tail` of `last`, and is known to fit below `limit`. */
  private tail = 0;
  private limit = 0;
  private lastCode = SEVERAL;
  private last: unknown[];
  /** The oldest message is at `head` of `first`. */
  private first: unknown[];
  private head = 0;
  private firstCode = SEVERAL;
  /** Where the messages of `first` end, if another block follows. */
  private end = NONE;

  constructor() {
    this.last = blockOf(FIRST_BLOCK);
    this.first = this.last;
  }

  get length(): number {
    let { head, first } = this;
    let messages = 0;
    while (first !== this.last) {
      const { code, end, next, head: nextHead } = trailerOf(first);
      messages += (end - head) / wordsOf(code);
      first = next;
      head = nextHead;
    }
    return messages + (this.tail - head) / wordsOf(this.lastCode);
  }

  get isEmpty(): boolean {
    return this.head === this.tail && this.first === this.last;
  }

  /** Whether the oldest message is the first of a block. */
  get isAtBlock(): boolean {
    return this.head === 0;
  }

  /** Appends a message if it is known to fit. Otherwise the caller must use `append`. */
  push(code: number, body: unknown): boolean {
    const { last, tail, lastCode } = this;
    if (tail >= this.limit) return false;
    if (lastCode === code) {
      last[tail] = body;
      this.tail = tail + 1;
      return true;
    }
    if (lastCode !== SEVERAL) return false;
    last[tail] = code;
    last[tail + 1] = body;
    this.tail = tail + WORDS;
    return true;
  }

  /** Appends a message. `room` is the free capacity of the mailbox, at least 1. */
  append(code: number, body: unknown, room: number): void {
    if (this.tail === endOf(this.last) || (code !== this.lastCode && this.lastCode !== SEVERAL)) this.extend(code);
    this.limit = Math.min(endOf(this.last), this.tail + room * wordsOf(this.lastCode));
    this.push(code, body);
  }

  /** Puts a message in front of all others. */
  pushFirst(code: number, body: unknown): void {
    if (this.head === 0 || this.firstCode !== code) {
      const block = blockOf(FIRST_BLOCK);
      seal(block, { code, end: FIRST_BLOCK, next: this.first, head: this.head });
      this.first = block;
      this.firstCode = code;
      this.head = FIRST_BLOCK;
      this.end = FIRST_BLOCK;
    }
    this.head--;
    this.first[this.head] = body;
    this.recount();
  }

  /** Called when the mailbox has gained a message elsewhere. `push` then fails until `append` passes the free capacity again. */
  recount(): void {
    this.limit = 0;
  }

  /** The code of the oldest message, which must exist. Reading its body afterwards removes it. */
  get nextCode(): number {
    const { firstCode } = this;
    return firstCode === SEVERAL ? (this.first[this.head] as number) : firstCode;
  }

  shift(): unknown {
    const { first, firstCode } = this;
    const at = firstCode === SEVERAL ? this.head + 1 : this.head;
    const body = first[at];
    first[at] = undefined;
    this.head = at + 1;
    if (this.head === this.end) this.advance();
    return body;
  }

  /** Reuses an empty queue. One that was large before probably gets one kind of message again. */
  begin(code: number): void {
    this.lastCode = endOf(this.last) === FIRST_BLOCK ? SEVERAL : code;
    this.firstCode = this.lastCode;
    this.first = this.last;
    this.head = 0;
    this.tail = 0;
    this.limit = 0;
    this.end = NONE;
  }

  /** Releases the blocks of an empty queue. */
  subside(): void {
    if (endOf(this.last) <= LARGEST_BLOCK / GROWTH) return;
    keep(this.last);
    this.last = blockOf(FIRST_BLOCK);
    this.first = this.last;
  }

  /** Advances to the next block that has messages, or to the last one. */
  private advance(): void {
    while (this.head === this.end) {
      const { first } = this;
      const { next, head } = trailerOf(first);
      const sealed = next === this.last ? null : trailerOf(next);
      this.first = next;
      this.head = head;
      this.firstCode = sealed?.code ?? this.lastCode;
      this.end = sealed?.end ?? NONE;
      keep(first);
    }
  }

  /** Seals the last block and appends a larger one. */
  private extend(code: number): void {
    const { last, tail } = this;
    const block = blockOf(Math.min(Math.max(tail * GROWTH, FIRST_BLOCK), LARGEST_BLOCK));
    seal(last, { code: this.lastCode, end: tail, next: block, head: 0 });
    if (this.first === last) this.end = tail;
    this.lastCode = this.isFloodOf(code) ? code : SEVERAL;
    this.last = block;
    this.tail = 0;
  }

  /** Whether the last block ends with as many messages of this code as fit into an actor's first block. */
  private isFloodOf(code: number): boolean {
    const { last, tail, lastCode } = this;
    if (lastCode !== SEVERAL) return lastCode === code;
    for (let at = tail - FIRST_BLOCK; at < tail; at += WORDS) if (last[at] !== code) return false;
    return true;
  }
}

function blockOf(words: number): unknown[] {
  return (words === LARGEST_BLOCK ? spare.deref()?.pop() : undefined) ?? vacant<unknown>(words + 1);
}

/** Keeps an emptied block for reuse if it has the maximum size. */
function keep(block: unknown[]): void {
  if (endOf(block) !== LARGEST_BLOCK) return;
  block[LARGEST_BLOCK] = undefined;
  const kept = spare.deref();
  if (kept === undefined) spare = new WeakRef([block]);
  else kept.push(block);
}

interface Trailer {
  /** The code of the block's messages. */
  readonly code: number;
  /** The index at which they end. */
  readonly end: number;
  readonly next: unknown[];
  /** Where messages begin in the next block. */
  readonly head: number;
}

/** Seals a block that another one follows. */
function seal(block: unknown[], trailer: Trailer): void {
  block[endOf(block)] = trailer;
}

/** Reads the trailer of a sealed block. */
function trailerOf(block: readonly unknown[]): Trailer {
  return block[endOf(block)] as Trailer;
}

function endOf(block: readonly unknown[]): number {
  return block.length - 1;
}

function wordsOf(code: number): number {
  return code === SEVERAL ? WORDS : 1;
}
