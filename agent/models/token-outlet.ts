import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { Host } from '#runtime/actor/host.ts';

type Tokens = Extract<FromAgent, { type: 'tokens' }>;

/** The most tokens that one message may have. */
const MAX_TOKENS = 1_024;

export interface TokenOutletOptions {
  readonly generation: string;
  /** The position of the first token; above 0 for a completion that started on another device. */
  readonly first?: number;
  readonly host: Pick<Host, 'scheduler'>;
  /** `taken` is called when the link has the message. */
  readonly send: (message: Tokens, taken: () => void) => void;
  /**
   * Flow control: the link has accepted this many tokens, so the generation may produce as many more. Text without tokens, from an
   * upstream, counts as one.
   */
  readonly credit: (tokens: number) => void;
}

/**
 * Batches one generation's tokens for the link. Tokens from one iteration of the event loop, or from while the link is full, are sent as one
 * message, because the cost per message dominates.
 */
export class TokenOutlet {
  readonly #options: TokenOutletOptions;
  #from = 0;
  /** The position after the last token. */
  #next: number;
  /** Whether there was output since the last call of `alive`. */
  #hasOutput = false;
  #tokens: number[] = [];
  #logprobs: TokenLogprob[] = [];
  #text = '';
  #credit = 0;
  #scheduled = false;
  /** Whether a message is waiting for the link. */
  #isWaitingForLink = false;

  constructor(options: TokenOutletOptions) {
    this.#options = options;
    this.#next = options.first ?? 0;
  }

  /** @param from the position of the first of `tokens`, directly after the earlier ones */
  add(from: number, tokens: readonly number[], text: string, logprobs?: readonly TokenLogprob[]): void {
    if (this.#tokens.length === 0 && this.#text === '') this.#from = from;
    this.#next = from + tokens.length;
    this.#hasOutput = true;
    for (const token of tokens) this.#tokens.push(token);
    if (logprobs !== undefined) for (const logprob of logprobs) this.#logprobs.push(logprob);
    this.#text += text;
    this.#credit += Math.max(1, tokens.length);
    if (Math.max(this.#tokens.length, this.#logprobs.length) >= MAX_TOKENS) return this.flush();
    if (this.#scheduled || this.#isWaitingForLink) return;
    this.#scheduled = true;
    this.#options.host.scheduler.yieldThen(() => {
      this.#scheduled = false;
      if (!this.#isWaitingForLink) this.flush();
    });
  }

  /** Reports the length of the prompt. As a keep-alive it is not logged, so it never reaches a coordinator that has not asked for it. */
  prompt(promptTokens: number): void {
    const { generation, send } = this.#options;
    send({ type: 'tokens', generation, from: this.#next, tokens: [], text: '', promptTokens }, () => {});
  }

  /** Sends a keep-alive if there was no output since the last call. A long prompt takes minutes to evaluate. */
  alive(): void {
    const { generation, send } = this.#options;
    if (!this.#hasOutput && !this.#isWaitingForLink) send({ type: 'tokens', generation, from: this.#next, tokens: [], text: '' }, () => {});
    this.#hasOutput = false;
  }

  /** Sends the buffered output now, ahead of any later message. */
  flush(): void {
    const from = this.#from;
    const tokens = this.#tokens;
    const logprobs = this.#logprobs;
    const text = this.#text;
    const used = this.#credit;
    if (tokens.length + logprobs.length === 0 && text === '') return;
    this.#tokens = [];
    this.#logprobs = [];
    this.#text = '';
    this.#credit = 0;
    const { generation, send, credit } = this.#options;
    const likelihoods = logprobs.length === 0 ? {} : { logprobs };
    this.#isWaitingForLink = true;
    send({ type: 'tokens', generation, from, tokens, text, ...likelihoods }, () => {
      this.#isWaitingForLink = false;
      credit(used);
      this.flush();
    });
  }
}
