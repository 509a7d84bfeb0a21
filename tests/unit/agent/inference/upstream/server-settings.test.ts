import { expect, it } from 'vitest';

import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { withSigns } from '#agent/inference/upstream/server-signs.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { ServerSigns } from '#contract/inference/generation-end.ts';
import { realHost } from '#runtime/host.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

type Replies = Record<string, Reply>;

/** What machines compare of a completion. `meanwhile` replaces replies during it. */
async function signsOf(kind: UpstreamTraits['kind'], given: Replies, meanwhile: Replies = {}, more = {}) {
  const replies = { '/v1/models': json({ data: [{ id: 'm' }] }), ...given };
  const { url } = await scriptedHttp(replies);
  const server = { root: createHttpClient(url, undefined), http: createHttpClient(`${url}/v1`, undefined), host: realHost(), model: 'm' };
  let signs: ServerSigns | undefined;
  const work = { ...more, signal: new AbortController().signal, onProgress() {}, onSigns: (seen: ServerSigns) => void (signs = seen) };
  await withSigns(server, { ...UNKNOWN_TRAITS, kind }, work, async () => Object.assign(replies, meanwhile));
  return { ...signs?.instance, seenAt: 0 };
}

const llamaServer = ({ template = 'source', prompt = 'Today is 09 Jan 2027. Hi', params = {} } = {}): Replies => ({
  '/props': json({ model_path: '/m.gguf', chat_template: template, default_generation_settings: { params: { typical_p: 1, ...params } } }),
  '/apply-template': json({ prompt }),
});

it.each([{ template: 'other' }, { prompt: 'Hi <think></think>' }, { params: { dry_multiplier: 0.8 } }, { params: { ignore_eos: true } }])(
  'does not take a llama-server with %j for the same',
  async (change) => {
    expect(await signsOf('llama-server', llamaServer(change))).not.toEqual(await signsOf('llama-server', llamaServer()));
    await expect(signsOf('llama-server', llamaServer(), llamaServer(change))).rejects.toThrow('replaced');
  },
);

it.each([{}, { prompt: 'Today is 1 February 2027. Hi' }, { params: { seed: 1, temperature: 0.1, dry_multiplier: 0, dry_base: 3 } }])(
  'takes a llama-server with %j for the same',
  async (change) => {
    expect(await signsOf('llama-server', llamaServer(change))).toEqual(await signsOf('llama-server', llamaServer()));
  },
);

it('ignores the template for an embedding', async () => {
  const embed = (template: string) => signsOf('llama-server', llamaServer({ template }), {}, { task: {} });
  expect(await embed('one')).toEqual(await embed('two'));
});

it.each([
  ['vllm', 'prompt'],
  ['sglang', 'text'],
] as const)('tells two templates of %s apart', async (kind, field) => {
  const of = (text: string) => signsOf(kind, { '/tokenize': json({ tokens: [1] }), '/detokenize': json({ [field]: text }) });
  expect(await of('<user>Hi')).toEqual(await of('<user>Hi'));
  expect(await of('<user>Hi')).not.toEqual(await of('[INST]Hi'));
});
