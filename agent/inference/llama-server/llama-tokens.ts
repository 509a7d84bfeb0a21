import { z } from 'zod';

import type { TokenizerTask } from '#contract/inference/model-task.ts';

import type { TaskValues } from '../host-protocol.ts';
import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { ServerTokenizer } from '../http-engine/served-inputs.ts';
import type { ServedTask } from '../http-engine/served-tasks.ts';
import { sizeProblem } from '../tokenizer-limits.ts';

/** What llama-server's tokenizer endpoints provide: tokens, text, and fill-in-the-middle prompts. */

const Tokenized = z.object({ tokens: z.array(z.number().int().nonnegative()).max(4_000_000) });
const Detokenized = z.object({ content: z.string() });

/** The server does not report its fill-in-the-middle tokens. These are the names by which llama.cpp finds them: prefix, suffix, middle. */
const INFILL_NAMES = [
  ['<|fim_prefix|>', '<|fim_suffix|>', '<|fim_middle|>'],
  ['<fim_prefix>', '<fim_suffix>', '<fim_middle>'],
  ['<fim-prefix>', '<fim-suffix>', '<fim-middle>'],
  ['<｜fim▁begin｜>', '<｜fim▁hole｜>', '<｜fim▁end｜>'],
  ['<|code_prefix|>', '<|code_suffix|>', '<|code_middle|>'],
  ['<|prefix|>', '<|suffix|>', '<|middle|>'],
  ['<PRE>', '<SUF>', '<MID>'],
] as const;

export async function tokenize(
  http: HttpClient,
  content: string,
  { special, begin }: { special: boolean; begin: boolean },
  signal: AbortSignal,
): Promise<number[]> {
  const body = { content, parse_special: special, add_special: begin };
  return (await http.post('/tokenize', body, Tokenized, signal)).tokens;
}

export function serverTokenizer(http: HttpClient, contextSize: number | undefined, signal: AbortSignal): ServerTokenizer {
  return { read: (text, special, begin) => tokenize(http, text, { special, begin }, signal), contextSize, truncates: false };
}

export async function detokenize(http: HttpClient, tokens: readonly number[], signal: AbortSignal): Promise<string> {
  return (await http.post('/detokenize', { tokens }, Detokenized, signal)).content;
}

/** A server's tokenizer. `special` parses the names of control tokens, and `begin` adds the model's begin token. */
export type ReadTokens = (text: string, special: boolean, begin: boolean) => Promise<number[]>;

/** Undefined if the vocabulary has none of the usual names. */
export async function namedInfillMarks(read: ReadTokens): Promise<number[] | undefined> {
  for (const names of INFILL_NAMES) {
    const marks = await Promise.all(names.map((name) => read(name, true, false)));
    if (marks.every((tokens) => tokens.length === 1)) return marks.flat();
  }
  return undefined;
}

/** @param marks the tokens for prefix, suffix and middle @throws ServedError UNSUPPORTED without them */
export async function infillTokens(
  read: ReadTokens,
  marks: readonly number[] | undefined,
  prefix: string,
  suffix: string,
): Promise<number[]> {
  if (marks === undefined) throw new ServedError('UNSUPPORTED', "it has no fill-in-the-middle tokens, which 'suffix' needs");
  const texts = await Promise.all([read('', true, true), read(prefix, false, false), read(suffix, false, false)]);
  return texts.flatMap((tokens, at) => [...tokens, ...marks.slice(at, at + 1)]);
}

/** @throws ServedError UNSUPPORTED for a model without fill-in-the-middle tokens */
export async function infillPrompt(http: HttpClient, prefix: string, suffix: string, signal: AbortSignal): Promise<number[]> {
  const read: ReadTokens = (text, special, begin) => tokenize(http, text, { special, begin }, signal);
  return infillTokens(read, await namedInfillMarks(read), prefix, suffix);
}

interface Vocabulary {
  readonly size: number;
  /** The tokenizer puts a space before the text. */
  readonly isSpaced: boolean;
}

/** @throws ServedError */
export async function runTokenizerTask(
  http: HttpClient,
  task: TokenizerTask,
  { size, isSpaced }: Vocabulary,
  { values, signal }: Pick<ServedTask, 'values' | 'signal'>,
): Promise<void> {
  let result: { tokens: number[] } | { text: string };
  if (task.kind === 'tokenize') {
    result = { tokens: await tokenize(http, task.text, { special: task.controlTokens, begin: task.addSpecial }, signal) };
  } else {
    const unknown = task.tokens.find((token) => token >= size);
    if (unknown !== undefined) throw new ServedError('PROMPT', `The model has ${size} tokens, and ${unknown} is not one of them.`);
    const text = await detokenize(http, task.tokens, signal);
    result = { text: isSpaced && text.startsWith(' ') ? text.slice(1) : text };
  }
  values(checkedValues(result));
}

/** @throws ServedError if the result does not fit into one message */
export function checkedValues(result: { tokens: number[] } | { text: string }): TaskValues {
  const problem = sizeProblem(result);
  if (problem !== null) throw new ServedError('PROMPT', problem);
  return { from: 0, ...result };
}
