import { setTimeout as sleep } from 'node:timers/promises';

import type OpenAI from 'openai';

import { MODEL } from '#bench/inference/completions-client.ts';

import { type Contender, ENCODER, SEQUENCES, SPLIT, untilIdle } from './contenders.ts';

const QUESTIONS = ['Who counts?', 'What is counted?', 'When?', 'Where?', 'Which cargo?', 'How often?', 'Why?', 'Is it dark?'];
const BATCH_QUESTIONS = QUESTIONS.slice(0, 6);
const ANSWER_TOKENS = 8;
const POLL_MS = 100;

export type Figures = Readonly<Record<string, number>>;
type Request = OpenAI.ChatCompletionCreateParamsNonStreaming;
type Reply = OpenAI.ChatCompletion;

export function requestOf(document: string, question = 'What is this about?'): Request {
  return { model: MODEL, messages: [{ role: 'user', content: `${document}\n\n${question}` }], max_tokens: ANSWER_TOKENS, temperature: 0 };
}

/** The first question about all documents, then the second, and so on. */
export function byQuestion(documents: readonly string[]): Request[] {
  return BATCH_QUESTIONS.flatMap((question) => documents.map((document) => requestOf(document, question)));
}

export function byDocument(documents: readonly string[]): Request[] {
  return documents.flatMap((document) => byQuestion([document]));
}

/** Returns the id of the new batch. */
export async function startBatch(api: OpenAI, requests: readonly Request[]): Promise<string> {
  const endpoint = '/v1/chat/completions';
  const lines = requests.map((body, n) => `${JSON.stringify({ custom_id: String(n), method: 'POST', url: endpoint, body })}\n`);
  const file = await api.files.create({ file: new File(lines, 'requests.jsonl'), purpose: 'batch' });
  return (await api.batches.create({ input_file_id: file.id, endpoint, completion_window: '24h' })).id;
}

/** @throws Error unless every line was answered */
async function runBatch(api: OpenAI, requests: readonly Request[]): Promise<Reply[]> {
  const id = await startBatch(api, requests);
  for (;;) {
    await sleep(POLL_MS);
    const batch = await api.batches.retrieve(id);
    if (['validating', 'in_progress', 'finalizing'].includes(batch.status)) continue;
    if (!batch.output_file_id || batch.request_counts?.completed !== requests.length)
      throw new Error(`the batch did not answer every line: ${JSON.stringify(batch)}`);
    const lines = (await (await api.files.content(batch.output_file_id)).text()).trimEnd().split('\n');
    return lines.map((line) => (JSON.parse(line) as { response: { body: Reply } }).response.body);
  }
}

/** llama-server has no batches, so it gets its best input: a client for each slot asks one document's questions in turn. */
async function askInTurn(api: OpenAI, documents: readonly string[]): Promise<Reply[]> {
  const open = documents.values();
  const replies: Reply[] = [];
  async function client(): Promise<void> {
    for (const document of open) for (const request of byQuestion([document])) replies.push(await api.chat.completions.create(request));
  }
  await Promise.all(Array.from({ length: SEQUENCES }, client));
  return replies;
}

async function timed<T>(contender: Contender, work: () => Promise<T>): Promise<{ seconds: number; result: T }> {
  const from = performance.now();
  const result = await work();
  const seconds = (performance.now() - from) / 1_000;
  await untilIdle(contender);
  return { seconds, result };
}

/** The computed prompt tokens, and their ratio to those of one mean prompt for each document. */
function computedIn(replies: readonly Reply[], documents: number): { tokens: number; reads: number } {
  let all = 0;
  let tokens = 0;
  for (const { usage } of replies) {
    const cached = usage?.prompt_tokens_details?.cached_tokens;
    if (usage === undefined || cached === undefined) throw new Error('a reply does not report its cached tokens');
    all += usage.prompt_tokens;
    tokens += usage.prompt_tokens - cached;
  }
  return { tokens, reads: tokens / ((all / replies.length) * documents) };
}

export function batchIn(label: string, order: (documents: readonly string[]) => Request[]) {
  return async (contender: Contender, documents: readonly string[]): Promise<Figures> => {
    const { api, grid } = contender;
    const { seconds, result } = await timed(contender, () => (grid ? runBatch(api, order(documents)) : askInTurn(api, documents)));
    const { tokens, reads } = computedIn(result, documents.length);
    return { [`${label}Seconds`]: seconds, [`${label}Tokens`]: tokens, [`${label}Reads`]: reads };
  };
}

export async function simultaneousQuestions(contender: Contender, [document = '']: readonly string[]): Promise<Figures> {
  const { api, grid } = contender;
  const ask = (question: string) => api.chat.completions.create(requestOf(document, question));
  const { seconds, result } = await timed(contender, () => Promise.all(QUESTIONS.map(ask)));
  const receipts = await Promise.all(result.map(async ({ id }) => grid?.plainClient.completionReceipt(id)));
  const replicas = [...Map.groupBy(result, (_, n) => receipts[n]?.statement.device).values()];
  return {
    questionsSeconds: seconds,
    questionsTokens: computedIn(result, 1).tokens,
    questionsReplicas: replicas.length,
    questionsReadsPerReplica: Math.max(...replicas.map((replies) => computedIn(replies, 1).reads)),
  };
}

/** The usage counts the prompt of several choices once, so only the time shows how often it was computed. */
export async function choices(contender: Contender, [first = '', second = '']: readonly string[]): Promise<Figures> {
  async function secondsOf(document: string, n: number): Promise<number> {
    const request = { ...requestOf(document), n, temperature: 1, seed: 1 };
    const { seconds, result } = await timed(contender, () => contender.api.chat.completions.create(request));
    if (result.choices.length !== n) throw new Error(`a reply has ${result.choices.length} choices instead of ${n}`);
    return seconds;
  }
  const one = await secondsOf(first, 1);
  const four = await secondsOf(second, 4);
  return { oneChoiceSeconds: one, fourChoicesSeconds: four, fourChoicesToOne: four / one };
}

export async function embeddings(contender: Contender, texts: readonly string[]): Promise<Figures> {
  async function embed(input: readonly string[]): Promise<void> {
    const { data } = await contender.api.embeddings.create({ model: ENCODER, input: [...input] });
    if (data.length !== input.length) throw new Error(`a reply has ${data.length} vectors for ${input.length} texts`);
  }
  const half = Math.ceil(texts.length / 2);
  const one = await timed(contender, () => embed(texts));
  const halves = await timed(contender, () => Promise.all([embed(texts.slice(0, half)), embed(texts.slice(half))]));
  return { oneRequestSeconds: one.seconds, twoHalvesSeconds: halves.seconds, oneRequestToHalves: one.seconds / halves.seconds };
}

export async function longPrompt(contender: Contender, [document = '']: readonly string[]): Promise<Figures> {
  const read = (model: string) =>
    timed(contender, () => contender.api.chat.completions.create({ ...requestOf(document), model, max_tokens: 1 }));
  const whole = await read(MODEL);
  const split = await read(SPLIT);
  return {
    longPromptTokens: computedIn([split.result], 1).tokens,
    wholePromptSeconds: whole.seconds,
    splitPromptSeconds: split.seconds,
    splitPromptToWhole: split.seconds / whole.seconds,
  };
}
