import { hasImages } from '#contract/inference/chat-image.ts';

import { ServedError, undefinedIfUnsupported } from '../http-engine/http-client.ts';
import type { Completion } from '../http-engine/served-engine.ts';
import { Turns } from '../http-engine/turns.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { promptLength } from './upstream-tokens.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** Without `--parallel`, llama-server has this many slots, which share one context. */
const DEFAULT_SLOTS = 4;
/** For the request that follows a spent reasoning budget, which adds a note to the prompt. */
const SPARE_TOKENS = 32;

/** llama-server does not report whether its slots share one context, so its command has to tell. An upstream is taken to have no options. */
export function sharesContext({ kind, sequences = 1 }: UpstreamTraits, command: readonly string[] = []): boolean {
  const words = new Set(command.join(' ').split(/[\s='"]+/));
  const has = (...flags: string[]): boolean => flags.some((flag) => words.has(flag));
  if (kind !== 'llama-server' || sequences === 1) return false;
  return has('-kvu', '--kv-unified') || (sequences === DEFAULT_SLOTS && !has('-np', '--parallel'));
}

/**
 * A llama-server whose slots share one context ends all replies when that is full. Each request therefore reserves its prompt and its
 * longest reply. If `sharesContext` does not foresee the sharing, that begins with the first overflow.
 */
export class SharedContext {
  readonly #root: UpstreamModel;
  readonly #turns: Turns | undefined;
  #isShared: boolean;

  /** @param root with a client for the routes outside `/v1` */
  constructor(root: UpstreamModel, traits: UpstreamTraits) {
    const { contextSize } = traits;
    this.#root = root;
    this.#turns = root.kind === 'llama-server' && contextSize !== undefined ? new Turns(contextSize) : undefined;
    this.#isShared = traits.sharesContext ?? sharesContext(traits);
  }

  async run<T>({ request, signal }: Completion, complete: () => Promise<T>): Promise<T> {
    // Only the server knows the tokens of an image. A proxy may not pass on the routes that count the others.
    const lengthOf = async (): Promise<number> =>
      hasImages(request) ? Infinity : ((await promptLength(this.#root, request, signal).catch(undefinedIfUnsupported)) ?? Infinity);
    const sizeOf = async (): Promise<number> => (await lengthOf()) + request.sampling.maxTokens + SPARE_TOKENS;
    using _turn = this.#isShared ? await this.#turns?.take(await sizeOf(), signal) : undefined;
    try {
      return await complete();
    } catch (error) {
      this.#isShared ||= error instanceof ServedError && error.message.includes('Context size has been exceeded');
      throw error;
    }
  }
}
