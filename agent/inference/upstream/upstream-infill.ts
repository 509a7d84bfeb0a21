import { z } from 'zod';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { ServedError, undefinedIfUnsupported } from '../http-engine/http-client.ts';
import { infillTokens, namedInfillMarks, type ReadTokens } from '../llama-server/llama-tokens.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { tokenReader } from './upstream-tokens.ts';

export const Usage = z.object({ usage: z.object({ prompt_tokens: z.number() }).nullish() });
const Infilled = z.object({ prompt: z.string() });
const BEFORE = 'cgxbefore';
const AFTER = 'cgxafter';

/**
 * Makes the `suffix` of a request reach the model. Many servers ignore that field, and llama-server's `/infill` cuts both texts, so the
 * agent builds the prompt wherever it can find the model's tokens for that. What it learns about the server is kept.
 */
export class UpstreamInfill {
  readonly #server: UpstreamModel;
  readonly #root: UpstreamModel;
  /** The model's tokens around the two texts, once they are found. */
  #marks: number[] | undefined;
  /** A probe has shown that the server itself passes the suffix on. */
  #readsSuffix = false;

  /** @param root as `server`, with a client for the routes outside `/v1` */
  constructor(server: UpstreamModel, root: UpstreamModel) {
    this.#server = server;
    this.#root = root;
  }

  /** @throws ServedError UNSUPPORTED if the model would not get the suffix */
  async prepare(asked: GenerationRequest, signal: AbortSignal): Promise<GenerationRequest> {
    const { suffix, ...request } = asked;
    const { kind } = this.#server;
    // Ollama refuses a suffix that the model's template does not place.
    if (suffix === undefined || typeof request.prompt !== 'string' || kind === 'ollama' || this.#readsSuffix) return asked;
    const read = tokenReader(this.#root, signal);
    this.#marks ??= await this.#findMarks(read, signal);
    if (this.#marks !== undefined || kind === 'llama-server')
      return { ...request, prompt: await infillTokens(read, this.#marks, request.prompt, suffix) };
    this.#readsSuffix = await this.#probeSuffix(signal);
    if (this.#readsSuffix) return asked;
    throw new ServedError('UNSUPPORTED', "the server that runs this model does not read 'suffix'");
  }

  /** Undefined if the server's tokenizer cannot be asked, or the model has no such tokens. */
  async #findMarks(read: ReadTokens, signal: AbortSignal): Promise<number[] | undefined> {
    const { kind = 'other' } = this.#server;
    if (kind === 'other') return undefined;
    const named = await namedInfillMarks(read).catch(undefinedIfUnsupported);
    if (named !== undefined || kind !== 'llama-server') return named;
    return this.#marksOfInfillRoute(read, signal).catch(undefinedIfUnsupported);
  }

  /** llama-server returns the prompt that it has built, which shows tokens with unusual names. */
  async #marksOfInfillRoute(read: ReadTokens, signal: AbortSignal): Promise<number[] | undefined> {
    const { http, model } = this.#root;
    const { prompt } = await http.post('/infill', { model, input_prefix: BEFORE, input_suffix: AFTER, n_predict: 1 }, Infilled, signal);
    const texts = new RegExp(`^(.+)${BEFORE}(.+)${AFTER}(.+)$`, 's').exec(prompt)?.slice(1) ?? [];
    const marks = await Promise.all(texts.map(async (text) => (await read(text.trim(), true, false)).slice(-1)));
    return marks.flat().length === 3 ? marks.flat() : undefined;
  }

  /** A server reads the suffix if a longer one makes a longer prompt. */
  async #probeSuffix(signal: AbortSignal): Promise<boolean> {
    return (await this.#count(`${AFTER} ${AFTER}`, signal)) > (await this.#count(AFTER, signal));
  }

  async #count(suffix: string, signal: AbortSignal): Promise<number> {
    const { http, model } = this.#server;
    return (await http.post('/completions', { model, prompt: BEFORE, suffix, max_tokens: 1 }, Usage, signal)).usage?.prompt_tokens ?? 0;
  }
}
