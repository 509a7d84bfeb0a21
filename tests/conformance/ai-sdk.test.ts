import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { APICallError, embed, embedMany, generateText, isStepCount, Output, streamText, tool } from 'ai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { z } from 'zod';

import { BABBLER, RECITER, SAYING, SCRIPTED, startConformanceGrid, type ConformanceGrid } from './conformance-grid.ts';

/** Tests the Vercel AI SDK, as a second independent client, against a real grid. */
describe('the Vercel AI SDK', () => {
  let under: ConformanceGrid;
  let provider: ReturnType<typeof createOpenAICompatible>;

  beforeAll(async () => {
    under = await startConformanceGrid();
    const { baseURL, key } = under;
    provider = createOpenAICompatible({ name: 'corpgrid', baseURL, apiKey: key, includeUsage: true, supportsStructuredOutputs: true });
  });
  afterAll(() => under.end());

  const plain = (model: string) => ({ model: provider(model), prompt: 'hi', maxRetries: 0 });

  function addition() {
    const calls: { a: number; b: number }[] = [];
    const add = tool({
      description: 'adds',
      inputSchema: z.object({ a: z.number(), b: z.number() }),
      execute: async (numbers) => {
        calls.push(numbers);
        return numbers.a + numbers.b;
      },
    });
    return { calls, options: { tools: { add }, stopWhen: isStepCount(3) } };
  }

  it('generates text, with usage and a reason', async () => {
    const result = await generateText(plain(RECITER));
    expect(result.text.trim()).toBe(SAYING.trim());
    expect(result.finishReason).toBe('stop');
    expect(result.usage.totalTokens).toBeGreaterThan(0);
  });

  it('streams text, with usage and a reason', async () => {
    const result = streamText(plain(RECITER));
    let text = '';
    for await (const delta of result.textStream) text += delta;
    expect(text.trim()).toBe(SAYING.trim());
    expect(await result.finishReason).toBe('stop');
    expect((await result.usage).totalTokens).toBeGreaterThan(0);
  });

  it('generates objects by a schema, whole and streamed', async () => {
    const schema = z.object({ name: z.string().max(10), tags: z.array(z.string().max(5)).max(3), old: z.boolean() });
    const options = { ...plain(BABBLER), output: Output.object({ schema }), maxOutputTokens: 500 };
    const { output } = await generateText(options);
    expect(schema.safeParse(output).success).toBe(true);
    const streamed = streamText(options);
    for await (const _ of streamed.partialOutputStream);
    expect(schema.safeParse(await streamed.output).success).toBe(true);
  });

  it('calls tools in several steps', async () => {
    const { calls, options } = addition();
    const result = await generateText({ ...plain(SCRIPTED), ...options });
    expect(calls).toEqual([{ a: 2, b: 3 }]);
    expect(result.text).toBe('It is 5.');
    expect(result.steps).toHaveLength(2);
  });

  it('gets the reasoning separately, and sends it back between steps', async () => {
    const { options } = addition();
    const thinking = { ...plain(SCRIPTED), ...options, providerOptions: { corpgrid: { reasoningEffort: 'high' } } };
    const whole = await generateText(thinking);
    expect(whole.text).toBe('It is 5.');
    expect(whole.steps.map(({ reasoningText }) => reasoningText)).toEqual(['Thought 1.', 'Thought 2.']);
    expect(whole.usage.outputTokenDetails.reasoningTokens).toBeGreaterThan(0);
    const streamed = streamText(thinking);
    await streamed.consumeStream();
    expect((await streamed.steps).map(({ reasoningText }) => reasoningText)).toEqual(['Thought 1.', 'Thought 2.']);
    expect(await streamed.text).toBe('It is 5.');
  });

  it('calls tools while streaming', async () => {
    const { calls, options } = addition();
    const types: string[] = [];
    for await (const part of streamText({ ...plain(SCRIPTED), ...options }).stream) types.push(part.type);
    expect(calls).toEqual([{ a: 2, b: 3 }]);
    expect(types).toEqual(expect.arrayContaining(['tool-call', 'tool-result', 'text-delta', 'finish']));
    expect(types).not.toContain('error');
  });

  it('forces a tool on a model that was not trained for tools', async () => {
    const { calls, options } = addition();
    await generateText({ ...plain(BABBLER), tools: options.tools, toolChoice: { type: 'tool', toolName: 'add' }, maxOutputTokens: 400 });
    expect(calls.length).toBeGreaterThan(0);
  });

  it('completes a text, whole and streamed', async () => {
    const model = provider.completionModel(RECITER);
    // The prompt ends in a newline like those of the chat template, because the model starts its fixed text after one.
    const whole = await generateText({ model, prompt: 'hi\n', maxRetries: 0, maxOutputTokens: 200 });
    expect(whole.text.length).toBeGreaterThan(0);
    expect(whole.usage.totalTokens).toBeGreaterThan(0);
    const streamed = streamText({ model, prompt: 'hi\n', maxRetries: 0, maxOutputTokens: 200 });
    await streamed.consumeStream();
    expect(await streamed.text).toBe(whole.text);
  });

  it('applies seed, penalties and the token limit', async () => {
    const sampled = { ...plain(BABBLER), maxOutputTokens: 20, temperature: 0.9, topP: 0.9 };
    const text = async (more: object): Promise<string> => (await generateText({ ...sampled, ...more })).text;
    const seeded = await text({ seed: 7 });
    expect(await text({ seed: 7 })).toBe(seeded);
    expect(await text({ seed: 8 })).not.toBe(seeded);
    expect(await text({ seed: 7, frequencyPenalty: 2, presencePenalty: 2 })).not.toBe(seeded);
    const { finishReason, usage, warnings } = await generateText({ ...sampled, seed: 7 });
    expect([finishReason, usage.outputTokens, warnings]).toEqual(['length', 20, []]);
  });

  it('stops before a stop string', async () => {
    const { text, finishReason } = await generateText({ ...plain(RECITER), stopSequences: [' river'] });
    expect([text.trim(), finishReason]).toEqual([SAYING.slice(0, SAYING.indexOf(' river')).trim(), 'stop']);
  });

  it('calls no tool when tools are forbidden, and one when a call is required', async () => {
    const { calls, options } = addition();
    const { tools } = options;
    expect((await generateText({ ...plain(SCRIPTED), tools, toolChoice: 'none' })).toolCalls).toEqual([]);
    expect(calls).toEqual([]);
    const { toolCalls } = await generateText({ ...plain(BABBLER), tools, toolChoice: 'required', maxOutputTokens: 400 });
    expect(toolCalls.map(({ toolName }) => toolName)).toContain('add');
  });

  it('can abort midway, and the next request is served', async () => {
    const leave = new AbortController();
    const result = streamText({ ...plain(BABBLER), maxOutputTokens: 4_000, abortSignal: leave.signal });
    const types: string[] = [];
    for await (const { type } of result.stream) {
      types.push(type);
      if (type === 'text-delta') leave.abort();
    }
    expect(types.at(-1)).toBe('abort');
    expect((await generateText(plain(RECITER))).finishReason).toBe('stop');
  });

  it('embeds', async () => {
    const model = provider.embeddingModel(SCRIPTED);
    expect((await embed({ model, value: 'x' })).embedding).toHaveLength(8);
    expect((await embedMany({ model, values: ['x', 'yy'] })).embeddings).toHaveLength(2);
  });

  it('shows the status of a refusal', async () => {
    const error = await generateText(plain('nope')).then(
      () => null,
      (thrown: unknown) => thrown,
    );
    expect(APICallError.isInstance(error) && error.statusCode).toBe(404);
  });
});
