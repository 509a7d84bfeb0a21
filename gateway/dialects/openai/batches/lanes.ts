import { crc32 } from 'node:zlib';

import { type PromptChain, promptChain } from '#actors/generation/prompt-chain.ts';
import { sharedBlocks } from '#actors/model-pool/warm-prompts.ts';
import { USUAL_IMAGE_TOKENS } from '#contract/inference/chat-image.ts';

import { answersOf, type BatchLine } from './batch-input.ts';

/**
 * The order of a batch's lines. Lines with a common prompt prefix form a lane, and run in turn in one slot, which reads the prefix once.
 * Any other line is a lane of its own. Work is counted in the blocks of a `PromptChain`.
 */

const MIN_SHARED_BLOCKS = 2;
/** A lane then gives up its slot, so that a shorter batch of its key gets a turn even if batches outnumber the slots. */
const MAX_LANE_LINES = 64;
/** A block has about 32 tokens, and writing a token takes about as long as reading four. */
const BLOCKS_PER_OUTPUT_TOKEN = 1 / 8;
/** Dividing a lane makes a second slot read its prefix, so each part must have this many times as much other work. */
const MIN_WORK_PER_PREFIX = { forFreeSlot: 1, forQueue: 4 };

/** Each array but `order` has a number for each line of the file. */
interface LanePlan {
  /** The open lines, lane after lane. */
  readonly order: Uint32Array;
  readonly laneOf: Uint32Array;
  readonly blocks: Uint32Array;
  /** The blocks that a line shares with the line before it in its lane. */
  readonly shared: Uint32Array;
}

/** Empty for a request that reuses no prefix, or needs several slots. */
function chainOf(request: BatchLine): PromptChain {
  const { model, tools, instructions, messages, input, prompt, deterministic } = request.body;
  if (request.url === '/v1/embeddings' || deterministic === true || answersOf(request) > 1) return [];
  // The size of an image says little about its tokens.
  const shorten = (_key: string, value: unknown): unknown =>
    typeof value === 'string' && value.startsWith('data:image/') ? String(crc32(value)).padEnd(4 * USUAL_IMAGE_TOKENS) : value;
  return promptChain({ prompt: JSON.stringify([model, tools, instructions, messages ?? input ?? prompt], shorten) });
}

function compare(a: PromptChain = [], b: PromptChain = []): number {
  const at = sharedBlocks(a, b);
  return (a[at] ?? Number.MIN_SAFE_INTEGER) - (b[at] ?? Number.MIN_SAFE_INTEGER);
}

export class LanePlanner {
  readonly #chains: PromptChain[] = [];

  /** Call it for each line, in the order of the file. */
  add(request: BatchLine): void {
    this.#chains.push(chainOf(request));
  }

  /** The lanes do not depend on which lines are open, so after a takeover the first ones are those that were running. */
  plan(isOpen: (line: number) => boolean): Lanes {
    const chains = this.#chains;
    const laneOf = new Uint32Array(chains.length);
    const shared = new Uint32Array(chains.length);
    const lanes: number[][] = [];
    for (const line of [...chains.keys()].sort((a, b) => compare(chains[a], chains[b]))) {
      const last = lanes.at(-1) ?? [];
      const common = sharedBlocks(chains[last.at(-1) ?? -1] ?? [], chains[line] ?? []);
      shared[line] = common;
      if (common >= MIN_SHARED_BLOCKS && last.length < MAX_LANE_LINES) last.push(line);
      else lanes.push([line]);
      laneOf[line] = lanes.length;
    }
    lanes.sort(([a = 0], [b = 0]) => a - b);
    const blocks = Uint32Array.from(chains, ({ length }) => length);
    return new Lanes({ order: Uint32Array.from(lanes.flat().filter(isOpen)), laneOf, blocks, shared });
  }
}

/** Hands out the lanes of a batch, each as the numbers of its lines. */
export class Lanes {
  readonly #plan: LanePlan;
  readonly #postponed: number[][] = [];
  #position = 0;
  #answers = 0;
  #outputTokens = 0;

  constructor(plan: LanePlan) {
    this.#plan = plan;
  }

  /** When all lanes have started, it takes the later lines out of a running one, if that is worth reading their prefix again. */
  next(running: Iterable<number[]>, hasFreeSlot: boolean): number[] | undefined {
    const { order, laneOf } = this.#plan;
    const from = this.#position;
    while (this.#position < order.length && laneOf[order[this.#position] ?? 0] === laneOf[order[from] ?? 0]) this.#position += 1;
    if (this.#position > from) return [...order.subarray(from, this.#position)];
    if (this.#postponed.length > 0) return this.#postponed.shift();
    for (const lines of [...running].filter(({ length }) => length > 1).sort((a, b) => b.length - a.length)) {
      const cut = this.#cutOf(lines, hasFreeSlot ? MIN_WORK_PER_PREFIX.forFreeSlot : MIN_WORK_PER_PREFIX.forQueue);
      if (cut !== undefined) return lines.splice(cut);
    }
    return undefined;
  }

  postpone(lines: number[]): void {
    if (lines.length > 0) this.#postponed.push(lines);
  }

  /** The answers so far predict the work of the open lines. */
  answered(outputTokens: number): void {
    this.#answers += 1;
    this.#outputTokens += outputTokens;
  }

  /** The place with the shortest prefix to read again, and among those the one that divides the work most evenly. */
  #cutOf(lines: readonly number[], minWorkPerPrefix: number): number | undefined {
    const { blocks, shared } = this.#plan;
    // The last, partial block of a prompt is not in its chain.
    const perLine = 1 + (BLOCKS_PER_OUTPUT_TOKEN * this.#outputTokens) / Math.max(1, this.#answers);
    const work = lines.map((line, at) => perLine + (blocks[line] ?? 0) - (at === 0 ? 0 : (shared[line] ?? 0)));
    const total = work.reduce((sum, each) => sum + each);
    let before = 0;
    const cuts = lines.slice(1).map((line, at) => {
      const prefix = shared[line] ?? 0;
      before += work[at] ?? 0;
      return { at: at + 1, prefix, smallerPart: Math.min(before - prefix, total - before) };
    });
    return cuts
      .filter(({ prefix, smallerPart }) => smallerPart >= minWorkPerPrefix * prefix)
      .sort((a, b) => a.prefix - b.prefix || b.smallerPart - a.smallerPart)[0]?.at;
  }
}
