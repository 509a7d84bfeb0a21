import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { createInferenceHost } from '#agent/inference/inference-host.ts';
import { freePort } from '#agent/inference/llama-server/free-port.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import { upstream } from '#agent/inference/upstream/upstream.ts';
import type { GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import type { Truncation } from '#contract/inference/model-task.ts';
import { realHost } from '#runtime/host.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { BERT_CONTEXT, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { tinyLlama, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { tinyProjector, writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { HAS_OLLAMA, type Ollama, startOllama } from '#tests/support/ollama.ts';
import { png } from '#tests/support/png.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { upstreamModels } from '#tests/support/upstream-models.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { sampling } from './model-on-trial.ts';

type Ask = (request: Partial<GenerationRequest>) => Promise<GenerationOutcome & { text: string }>;

const HELLO = [{ role: 'user' as const, content: 'Say it' }];
const TOOLS: ToolUse = { tools: [{ name: 'now', parameters: '{"type":"object","properties":{}}' }], choice: 'required', parallel: true };

/** Loads a model of the server as an agent does. */
async function load(url: string, model: string) {
  const traits = (await upstreamModels(url, undefined)).find(({ id }) => id === model);
  if (traits?.contextSize === undefined) throw new Error(`${model} has no context`);
  const host = realHost();
  const engine = upstream({ host, url, key: undefined, model, traits });
  const settings = { name: model, modelPath: null, contextSize: traits.contextSize, sequences: 1 };
  const inference = createInferenceHost({ host, engine, ...settings, log: logRecord(), onState() {} });
  await inference.load();
  onTestFinished(() => inference.unload());
  return inference;
}

async function connect(url: string, model: string): Promise<Ask> {
  const inference = await load(url, model);
  return (request) =>
    new Promise((resolve) => {
      let text = '';
      inference.generate(
        { generation: randomUUID(), request: { sampling: sampling({ maxTokens: 12 }), ...request } },
        { tokens: (_from, _ids, more) => void (text += more), ended: (end) => resolve({ ...end, text }) },
      );
    });
}

async function expectToSee(ask: Ask): Promise<void> {
  const about = (image: Buffer): ReturnType<Ask> =>
    ask({ messages: [{ role: 'user', content: 'What?', images: [{ mediaType: 'image/png', data: image.toString('base64'), at: 0 }] }] });
  const red = await about(png([255, 0, 0]));
  expect(red).toMatchObject({ outcome: 'length', proof: { engine: expect.stringContaining('upstream') } });
  expect((await about(png([0, 90, 255]))).text).not.toBe(red.text);
}

describe.skipIf(!HAS_OLLAMA)('Ollama as an upstream', () => {
  const template = '{{ if .Tools }}{{ .Tools }}{{ end }}{{ range .Messages }}{{ .Content }}\n{{ end }}';
  let ollama: Ollama;
  let url: string;

  beforeAll(async () => {
    ollama = await startOllama({ OLLAMA_CONTEXT_LENGTH: '6144' });
    url = `${ollama.url}/v1`;
    const oneThread = { num_thread: 1 };
    const reciting = encodeGguf(tinyLlama({ recite: ' one two three', ends: true, contextLength: 32_768 }));
    await ollama.create('long', [reciting], { template, parameters: oneThread });
    await ollama.create('set', [reciting], { template, parameters: { ...oneThread, num_ctx: 512 } });
    await ollama.create('eyes', [encodeGguf(tinyLlama()), encodeGguf(tinyProjector())], { template, parameters: oneThread });
  });
  afterAll(() => ollama.stop());

  it('lists the context of the server, of the model’s parameter or of its training, whichever applies', async () => {
    const listed = (await upstreamModels(url, undefined)).toSorted((a, b) => a.id.localeCompare(b.id));
    expect(listed).toMatchObject([
      { id: 'eyes:latest', kind: 'ollama', contextSize: 2_048, takesImages: true },
      { id: 'long:latest', kind: 'ollama', contextSize: 6_144, takesImages: false },
      { id: 'set:latest', kind: 'ollama', contextSize: 512, takesImages: false },
    ]);
  });

  it('completes chats and plain prompts, and refuses a chat beyond the context instead of cutting it', async () => {
    const ask = await connect(url, 'set:latest');
    const chat = await ask({ messages: HELLO, thinking: 'high', sampling: sampling({ topK: 5 }) });
    expect(chat).toMatchObject({ outcome: 'stop', text: ' one two three', promptTokens: expect.toSatisfy((count) => count > 0) });
    // The begin token, a space, three letters and the line break: no template is applied.
    expect(await ask({ prompt: 'Say\n' })).toMatchObject({ outcome: 'stop', text: ' one two three', promptTokens: 6 });
    const long = [{ role: 'user' as const, content: 'one two '.repeat(600) }, { role: 'assistant' as const, content: 'Yes' }, ...HELLO];
    expect(await ask({ messages: long })).toMatchObject({ outcome: 'failed', code: 'CONTEXT_LENGTH', text: '' });
  });

  it('fails a forced call that did not come, and gets no tools for the choice none', async () => {
    const ask = await connect(url, 'set:latest');
    expect(await ask({ messages: HELLO, toolUse: TOOLS })).toMatchObject({ outcome: 'failed', code: 'UNSUPPORTED', text: '' });
    const { promptTokens } = await ask({ messages: HELLO });
    expect(await ask({ messages: HELLO, toolUse: { ...TOOLS, choice: 'none' } })).toMatchObject({ outcome: 'stop', promptTokens });
    expect((await ask({ messages: HELLO, toolUse: { ...TOOLS, choice: 'auto' } })).promptTokens).toBeGreaterThan(promptTokens);
  });

  it('reads images', async () => expectToSee(await connect(url, 'eyes:latest')));

  it('finds the context of a server that only embeds, and truncates a text only as the request asks', async () => {
    const file = path.join(await temporaryFolder('upstream'), 'bert.gguf');
    writeTinyBert(file);
    const small = await startOllama({ OLLAMA_CONTEXT_LENGTH: '128' });
    onTestFinished(() => small.stop());
    await small.create('bert', [await readFile(file)]);
    expect(await upstreamModels(`${small.url}/v1`, undefined)).toMatchObject([{ contextSize: 128 }]);
    const inference = await load(`${small.url}/v1`, 'bert:latest');
    const embed = (inputs: string[], truncation?: Truncation) =>
      new Promise((resolve) => {
        const vectors: unknown[] = [];
        inference.compute(
          { generation: randomUUID(), task: { kind: 'embedding', inputs, truncation } },
          { values: (values) => void vectors.push(...values.vectors), ended: (end) => resolve({ ...end, count: vectors.length }) },
        );
      });
    const long = 'a '.repeat(2 * BERT_CONTEXT);
    expect(await embed(['a', 'a a'])).toMatchObject({ outcome: 'stop', count: 2, promptTokens: 7 });
    expect(await embed(['a', long])).toMatchObject({ code: 'CONTEXT_LENGTH', count: 0 });
    expect(await embed(['a', long], { side: 'end' })).toMatchObject({ outcome: 'stop', count: 2 });
    expect(await embed([long], { side: 'start' })).toMatchObject({ code: 'CONTEXT_LENGTH' });
    expect(await embed(['a', 'a', 'a '.repeat(10)], { side: 'end', maxTokens: 10 })).toMatchObject({ code: 'UNSUPPORTED' });
  });
});

describe.skipIf(LLAMA_SERVER === undefined)('llama-server as an upstream', () => {
  it('lists the context of one slot, reads images, and gets template arguments', async () => {
    const folder = await temporaryFolder('upstream');
    const [model, projector] = [path.join(folder, 'tiny.gguf'), path.join(folder, 'mmproj.gguf')];
    writeTinyLlama(model, { template: "{{ preface }}{% for message in messages %}{{ message['content'] }}\n{% endfor %}" });
    writeTinyProjector(projector);
    const port = String(await freePort());
    const options = ['--alias', 'tiny', '--ctx-size', '1024', '--parallel', '2', '--threads', '1', '--jinja', '--offline'];
    const server = spawn(LLAMA_SERVER ?? '', ['--model', model, '--mmproj', projector, '--port', port, ...options], { stdio: 'ignore' });
    const exited = once(server, 'exit');
    onTestFinished(async () => void (server.kill() && (await exited)));
    const url = `http://127.0.0.1:${port}/v1`;
    await waitUntil('llama-server is ready', () =>
      fetch(`${url}/health`).then(
        ({ ok }) => ok,
        () => false,
      ),
    );

    expect(await upstreamModels(url, undefined)).toMatchObject([{ id: 'tiny', kind: 'llama-server', contextSize: 512, takesImages: true }]);
    const ask = await connect(url, 'tiny');
    await expectToSee(ask);
    const { promptTokens } = await ask({ messages: HELLO });
    const prefaced = await ask({ messages: HELLO, templateArguments: '{"preface":"one two three"}' });
    expect(prefaced.promptTokens).toBeGreaterThan(promptTokens);
    expect(await ask({ messages: [{ role: 'user', content: 'one two '.repeat(600) }] })).toMatchObject({ code: 'CONTEXT_LENGTH' });
  });
});
