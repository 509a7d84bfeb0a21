import { NONE } from './hot-state.ts';
import { vacant } from './vacant.ts';

/** Instead of the one code that all messages of a block have: each brings its own. */
const SEVERAL = NONE;
/** Words that a message with its own code takes. */
const WORDS = 2;
const FIRST_BLOCK = 16;
/** So many times as long as one block is the next. */
const GROWTH = 4;
/** V8 moves none that are so large. */
const LARGEST_BLOCK = 16_384;
/**
 * Emptied ones are kept for the next flood of any actor, as new memory costs more than all else about them: until V8 next collects the whole
 * heap, which is when it would have freed them anyway.
 */
let spare = new WeakRef<unknown[][]>([]);

/**
 * The messages of an actor that wait behind its ring: for each a code and a body, see `Mailbox`.
 *
 * They stand one behind the other in a block. One that is full is followed by a larger one, to which its last word leads, so nothing is
 * copied when a mailbox grows. A flood is mostly of one kind of message: a block has the code of its messages once, and only bodies besides.
 * That is half the new memory, which is most of what it costs a message to wait (docs/actor-runtime.md). Where kinds alternate, each message brings
 * its own. When the flood is over its largest blocks are for the next one, whichever actor has it.
 */
export class Flood {
  /** The next message comes to `tail` of `last`, and fits there for sure below `brim`. */
  private tail = 0;
  private brim = 0;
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

  /** The oldest message is the first one of a block. */
  get isAtBlock(): boolean {
    return this.head === 0;
  }

  /** Appends a message if it fits for sure; else ask `append`. */
  push(code: number, body: unknown): boolean {
    const { last, tail, lastCode } = this;
    if (tail >= this.brim) return false;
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

  /** Appends a message. Its mailbox has room for `room`, which is at least 1. */
  append(code: number, body: unknown, room: number): void {
    if (this.tail === endOf(this.last) || (code !== this.lastCode && this.lastCode !== SEVERAL)) this.extend(code);
    this.brim = Math.min(endOf(this.last), this.tail + room * wordsOf(this.lastCode));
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

  /** The mailbox has one message more than it was told: none fits for sure before it says again how many do. */
  recount(): void {
    this.brim = 0;
  }

  /** The oldest message, which must be there: its code, and then its body, which takes it out. */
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

  /** For an empty one: another flood begins. One that was large before is likely to be of one kind again. */
  begin(code: number): void {
    this.lastCode = endOf(this.last) === FIRST_BLOCK ? SEVERAL : code;
    this.firstCode = this.lastCode;
    this.first = this.last;
    this.head = 0;
    this.tail = 0;
    this.brim = 0;
    this.end = NONE;
  }

  /** For an empty one: the flood is over. */
  subside(): void {
    if (endOf(this.last) <= LARGEST_BLOCK / GROWTH) return;
    keep(this.last);
    this.last = blockOf(FIRST_BLOCK);
    this.first = this.last;
  }

  /** Goes on to the next block that has messages, or to the last one. */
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

  /** Ends the last block, and appends one that is larger than it became. */
  private extend(code: number): void {
    const { last, tail } = this;
    const block = blockOf(Math.min(Math.max(tail * GROWTH, FIRST_BLOCK), LARGEST_BLOCK));
    seal(last, { code: this.lastCode, end: tail, next: block, head: 0 });
    if (this.first === last) this.end = tail;
    this.lastCode = this.isFloodOf(code) ? code : SEVERAL;
    this.last = block;
    this.tail = 0;
  }

  /** Whether the last messages of the last block have this code, as many as fit into the first block of an actor. */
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

/** Keeps an emptied block for the next flood if it is one of the largest. */
function keep(block: unknown[]): void {
  if (endOf(block) !== LARGEST_BLOCK) return;
  block[LARGEST_BLOCK] = undefined;
  const kept = spare.deref();
  if (kept === undefined) spare = new WeakRef([block]);
  else kept.push(block);
}

interface Trailer {
  /** Of its messages. */
  readonly code: number;
  /** Where they end. */
  readonly end: number;
  readonly next: unknown[];
  /** Where messages begin in the next block. */
  readonly head: number;
}

/** Ends a block that another one follows. */
function seal(block: unknown[], trailer: Trailer): void {
  block[endOf(block)] = trailer;
}

/** Of a sealed block. */
function trailerOf(block: readonly unknown[]): Trailer {
  return block[endOf(block)] as Trailer;
}

function endOf(block: readonly unknown[]): number {
  return block.length - 1;
}

function wordsOf(code: number): number {
  return code === SEVERAL ? WORDS : 1;
}
