import { z } from 'zod';

import { sha256Hex } from '#runtime/identity/digest.ts';

import type { HttpClient } from '../http-engine/http-client.ts';
import type { ServerKind } from './server-kinds.ts';

/** Observes the options of a server that change its answers, and that no request of the grid replaces. */

/** llama-server's samplers that act at temperature 0, each with the values at which it is off, and its parameters. */
const SAMPLERS: Readonly<Record<string, readonly [isOff: (value: number) => boolean, ...parameters: string[]]>> = {
  dry_multiplier: [(value) => value === 0, 'dry_base', 'dry_allowed_length', 'dry_penalty_last_n'],
  xtc_probability: [(value) => value <= 0, 'xtc_threshold'],
  typical_p: [(value) => value >= 1],
  dynatemp_range: [(value) => value <= 0, 'dynatemp_exponent'],
  mirostat: [(value) => value === 0, 'mirostat_tau', 'mirostat_eta'],
  ignore_eos: [(value) => value === 0],
};
const MONTHS = 'January February March April May June July August September October November December'.split(' ');
const DAYS = 'Monday Tuesday Wednesday Thursday Friday Saturday Sunday'.split(' ');
/** Some templates write today's date. */
const DATE = new RegExp(`\\d+|\\b(${[...MONTHS, ...DAYS].flatMap((name) => [name, name.slice(0, 3)]).join('|')}|[AP]M)\\b`, 'g');
const MESSAGES = [{ role: 'user', content: 'Hi' }];

const Tokens = z.object({ tokens: z.array(z.int()) });
/** SGLang has `text`. */
const Rendered = z.union([z.object({ prompt: z.string() }), z.object({ text: z.string() }).transform(({ text }) => ({ prompt: text }))]);

/** Those that are on, so that builds with other lists of samplers agree. @param params of `default_generation_settings` in `/props` */
export function activeSamplers(params: Readonly<Record<string, unknown>>): string {
  const names = Object.entries(SAMPLERS).flatMap(([name, [isOff, ...more]]) =>
    name in params && !isOff(Number(params[name])) ? [name, ...more] : [],
  );
  return names.map((name) => `${name}=${Number(params[name])}`).join(' ');
}

/**
 * The prompt that the server makes of a fixed chat, without dates. It shows the template's variables too. Undefined if the server has no
 * route for that.
 *
 * @param query for llama-server's router
 */
export async function renderedChat(
  { root, model, query }: { readonly root: HttpClient; readonly model: string; readonly query: string },
  kind: ServerKind,
  signal: AbortSignal,
): Promise<string | undefined> {
  const chat = { model, messages: MESSAGES };
  async function render(): Promise<z.infer<typeof Rendered>> {
    if (kind === 'llama-server') return root.post(`/apply-template${query}`, chat, Rendered, signal);
    const { tokens } = await root.post('/tokenize', chat, Tokens, signal);
    return root.post('/detokenize', { model, tokens, ...(kind === 'sglang' && { skip_special_tokens: false }) }, Rendered, signal);
  }
  return (await render().catch(() => undefined))?.prompt.replaceAll(DATE, '#');
}

export const shortHash = (text: string | undefined): string | undefined => text && sha256Hex(Buffer.from(text)).slice(0, 16);
