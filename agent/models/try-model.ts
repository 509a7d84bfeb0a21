import { randomUUID } from 'node:crypto';

import { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { readModelFrame } from '#agent/inference/gguf-header.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationOutcome, GenerationSink } from '#agent/inference/running-generations.ts';
import { textOf } from '#contract/gguf/gguf-frame.ts';
import type { ChatMessage, GenerationRequest, ToolUse } from '#contract/inference/generation.ts';
import { kindOf } from '#contract/inference/model-kind.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import type { TrialResult } from '#contract/inference/model-trial.ts';

import type { OfferedModel } from './offered-model.ts';

/** Test requests that show which features of a loaded model work. They run like ordinary requests, but belong to no tenant. */

const MAX_TOKENS = 64;
const QUESTION: ChatMessage = { role: 'user', content: 'Say no.' };
/** The example keeps even a small model's reply short. */
const CHAT: ChatMessage[] = [{ role: 'user', content: 'Say yes.' }, { role: 'assistant', content: 'Yes.' }, QUESTION];
const PARAMETERS = JSON.stringify({ type: 'object', properties: { city: { type: 'string', description: 'A city.' } }, required: ['city'] });
const TOOL_USE: ToolUse = { tools: [{ name: 'weather', description: 'Weather.', parameters: PARAMETERS }], choice: 'auto', parallel: true };
const CALL: ChatMessage[] = [
  QUESTION,
  { role: 'assistant', content: '', toolCalls: [{ id: 'call_1', name: 'weather', arguments: '{"city":"Oslo"}' }] },
  { role: 'tool', content: 'Snow.', toolCallId: 'call_1' },
];
const CODE = 'git add . && cd ..\n\tif (a != b) f(x , \'s\' ) ? 1 : "é";';
const WITHOUT_DENSE = 'but the file lacks EmbeddingGemma’s Dense modules; pull the safetensors for the original vectors';
const BLACK_SQUARE = 'iVBORw0KGgoAAAANSUhEUgAAAEAAAABAAQAAAACCEkxzAAAAD0lEQVR42mNgGAWjgHwAAAJAAAHgTR1EAAAAAElFTkSuQmCC';

function samplingOf(maxTokens: number): GenerationRequest['sampling'] {
  return { maxTokens, temperature: 0, topP: 1, seed: 0, stop: [] };
}

function chatOf(messages: ChatMessage[], template: string | undefined, maxTokens = 1): GenerationRequest {
  return { messages, template, thinking: 'none', sampling: samplingOf(maxTokens) };
}

function run(
  inference: InferenceHost,
  work: GenerationRequest | ModelTask,
  output: Partial<GenerationSink> = {},
): Promise<GenerationOutcome> {
  return new Promise((ended) => {
    const sink = { tokens() {}, values() {}, ...output, ended };
    if ('kind' in work) inference.compute({ generation: randomUUID(), task: work }, sink);
    else inference.generate({ generation: randomUUID(), request: work }, sink);
  });
}

/** A context that is too short for a check is the admin's choice, and no fault of the model. */
function resultOf(check: TrialResult['check'], end: GenerationOutcome, detail?: string): TrialResult {
  if (end.outcome === 'failed' && end.code !== 'CONTEXT_LENGTH') return { check, works: false, detail: end.reason };
  return { check, works: true, ...(detail !== undefined && { detail }) };
}

/** Passes the tokens of source code through the path of a reply, as a resumed completion. Returns what changed, if anything. */
async function changeOfCode(inference: InferenceHost): Promise<string | undefined> {
  const tokens: number[] = [];
  await run(
    inference,
    { kind: 'tokenize', text: CODE, controlTokens: false, addSpecial: false },
    { values: (values) => void tokens.push(...(values.tokens ?? [])) },
  );
  if (tokens.length === 0) return undefined;
  let text = '';
  const request = { prompt: 'a', resume: { tokens, textLength: 0 }, sampling: samplingOf(tokens.length) };
  const { outcome } = await run(inference, request, { tokens: (_from, _ids, more) => void (text += more) });
  // A SentencePiece tokenizer puts a space before the text.
  return outcome !== 'length' || text === CODE || text === ` ${CODE}`
    ? undefined
    : `but its tokenizer changes code: ${JSON.stringify(CODE)} becomes ${JSON.stringify(text.slice(0, 200))}`;
}

/** @param template an admin's replacement for the file's chat template */
export async function tryText(inference: InferenceHost, { file }: OfferedModel, template: string | undefined): Promise<TrialResult[]> {
  const kind = kindOf(file.header);
  const text = QUESTION.content;
  const frame = readModelFrame(file.path);
  if (kind === 'embeddings') {
    const lacksDense = file.header.architecture === 'gemma-embedding' && !frame.tensors.some(({ name }) => name.startsWith('dense_'));
    return [resultOf('answer', await run(inference, { kind: 'embedding', inputs: [text] }), lacksDense ? WITHOUT_DENSE : undefined)];
  }
  if (kind === 'rerank') return [resultOf('answer', await run(inference, { kind: 'rerank', query: text, documents: [text] }))];
  if (kind !== 'chat' && template === undefined)
    return [resultOf('answer', await run(inference, { prompt: text, sampling: samplingOf(1) }), await changeOfCode(inference))];

  let end = await run(inference, chatOf(CHAT, template, MAX_TOKENS));
  // Some templates take only one message.
  if (end.outcome === 'failed' && end.code === 'PROMPT') end = await run(inference, chatOf([QUESTION], template, MAX_TOKENS));
  const results = [resultOf('answer', end, await changeOfCode(inference))];
  if (end.outcome === 'stop') results.push({ check: 'stop', works: true });
  else if (end.completionTokens === MAX_TOKENS)
    results.push({ check: 'stop', works: false, detail: `it wrote ${MAX_TOKENS} tokens when asked for one word` });

  const render = (request: GenerationRequest): Promise<GenerationOutcome> => run(inference, { kind: 'tokenize-prompt', request });
  const source = template ?? textOf(frame, 'tokenizer.chat_template') ?? '';
  const { calls, efforts = [] } = ModelChat.of(source, { bos: '', eos: '', controlNames: [], isSpaced: false })?.traits ?? {};
  results.push(resultOf('tools', await render({ ...chatOf(CALL, template), toolUse: TOOL_USE }), `${calls?.name ?? 'generic'} format`));
  const levels: TrialResult[] = [];
  for (const effort of efforts) {
    const templateArguments = JSON.stringify({ reasoning_effort: effort });
    levels.push(resultOf('efforts', await render({ ...chatOf(CHAT, template), thinking: 'on', templateArguments }), efforts.join(', ')));
  }
  return results.concat(levels.find(({ works }) => !works) ?? levels.slice(0, 1));
}

export async function tryImages(
  inference: InferenceHost,
  template: string | undefined,
): Promise<{ result: TrialResult; retryable: boolean }> {
  const images = [{ mediaType: 'image/png' as const, data: BLACK_SQUARE, at: 0 }];
  // llama-server fails on a reply that ends within a character.
  const digit = { jsonSchema: '{"const":1}', grammar: 'root ::= "1"' };
  const end = await run(inference, { ...chatOf([{ ...QUESTION, images }], template), ...digit });
  return { result: resultOf('images', end), retryable: end.retryable };
}
