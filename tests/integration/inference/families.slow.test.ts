import { randomUUID } from 'node:crypto';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import type { GenerationRequest, ToolChoice } from '#contract/inference/generation.ts';
import { answerGrammar } from '#contract/inference/grammar/answer-grammar.ts';
import { AnswerReader } from '#gateway/inference/answer-reader.ts';
import { realHost } from '#runtime/host.ts';
import { SAMPLE_QUESTION, SAMPLE_TOOLS, sampleReply } from '#tests/support/family-samples.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';

/** Models that have a family's real template and reply with that family's own calls, in the real engines. */

const FAMILIES = [
  'meta-llama-Llama-3.1-8B-Instruct', 'Qwen-Qwen3-0.6B', 'Qwen3-Coder', 'Qwen3.5-4B', 'GLM-4.7-Flash', 'google-gemma-4-31B-it',
  'Mistral-Small-3.2-24B-Instruct-2506', 'openai-gpt-oss-120b', 'deepseek-ai-DeepSeek-V3.2', 'LFM2.5-8B-A1B', 'MiniMax-M3',
]; // prettier-ignore
const LOAD = { contextSize: 8_192 };

function requestFor(choice: ToolChoice, maxTokens = 100): GenerationRequest {
  const toolUse = { tools: SAMPLE_TOOLS, choice, parallel: true };
  const grammar = answerGrammar({
    toolUse,
    toolSchemas: SAMPLE_TOOLS.map(({ parameters }) => ({ schema: JSON.parse(parameters), isStrict: false })),
  });
  return {
    messages: [SAMPLE_QUESTION],
    toolUse,
    grammar,
    thinking: 'auto',
    sampling: sampling({ maxTokens }),
  };
}

function complete(model: InferenceHost, request: GenerationRequest) {
  const tokens: number[] = [];
  let text = '';
  return new Promise<{ tokens: number[]; text: string; outcome: string; promptTokens: number }>((resolve) => {
    const handle = model.generate(
      { generation: randomUUID(), request },
      {
        tokens(_from, more, piece) {
          tokens.push(...more);
          text += piece;
          handle.credit(more.length);
        },
        ended: (end) =>
          resolve({ tokens, text, outcome: end.outcome === 'failed' ? end.reason : end.outcome, promptTokens: end.promptTokens }),
      },
    );
  });
}

function partsOf(text: string) {
  const parts = new AnswerReader({ thoughts: true, calls: true }).push(text);
  const values = parts.flatMap((part) => (part.type === 'arguments' ? [JSON.parse(part.text) as unknown] : []));
  return {
    reasoning: parts.map((part) => (part.type === 'thought' ? part.text : '')).join(''),
    calls: parts.flatMap((part) => (part.type === 'call' ? [{ name: part.name, arguments: values[part.index] }] : [])),
  };
}

describe.each(FAMILIES)('a model with the template of %s', (name) => {
  it('calls tools alike in both engines, after a move at any token, and in an audit', async () => {
    const template = chatTemplates().get(name) ?? '';
    const { text: reply, ...expected } = sampleReply(
      ModelChat.of(template, { controlNames: [], bos: '', eos: '', isSpaced: true }) as ModelChat,
    );
    const file = path.join(await temporaryFolder('family'), 'model.gguf');
    writeScriptedLlama(file, { template, reply });
    const { model } = await modelOnTrial(file, LOAD);
    await model.load();

    const request = requestFor('auto');
    const whole = await complete(model, request);
    expect({ outcome: whole.outcome, ...partsOf(whole.text) }).toEqual({ outcome: 'stop', ...expected });
    expect(await complete(model, requestFor('required'))).toEqual(whole);

    for (let moved = 1; moved <= whole.tokens.length; moved++) {
      const textLength = Math.floor((whole.text.length * (moved - 1)) / whole.tokens.length / 2);
      const after = await complete(model, { ...request, resume: { tokens: whole.tokens.slice(0, moved), textLength } });
      expect(whole.text.slice(0, textLength) + after.text).toBe(whole.text);
    }

    const gapsOf = async (tokens: number[]): Promise<number[]> => {
      const gaps: number[] = [];
      await new Promise((resolve) => {
        model.compute(
          { generation: randomUUID(), task: { kind: 'audit', textFrom: 0, request, tokens, outcome: 'stop' } },
          { tokens() {}, values: (values) => gaps.push(...(values.gaps ?? [])), ended: resolve },
        );
      });
      return gaps;
    };
    expect(await gapsOf(whole.tokens)).toEqual(Array.from({ length: whole.tokens.length + 1 }, () => 0));
    expect(Math.max(...(await gapsOf(whole.tokens.toSpliced(-4, 1))))).toBeGreaterThan(1);

    const engine = llamaServer({ host: realHost(), program: LLAMA_SERVER ?? 'llama-server', file: await inspectModelFile(file) });
    const { model: served } = await modelOnTrial(file, { ...LOAD, engine });
    await served.load();
    const { text, outcome, promptTokens } = await complete(served, request);
    expect({ text, outcome, promptTokens }).toEqual({ text: whole.text, outcome: 'stop', promptTokens: whole.promptTokens });
  }, 120_000);
});
