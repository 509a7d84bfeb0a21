import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';

const TOPICS = [
  'the moon',
  'bread',
  'bicycles',
  'France',
  'databases',
  'rain',
  'chess',
  'octopuses',
  'Python',
  'pianos',
  'volcanoes',
  'taxes',
];
const TASKS = ['Tell me about', 'Write a poem about', 'Give three facts about', 'Teach a child about', 'Write a story about', 'Describe'];
/** With the template's system message, prompts then lie on both sides of 64 tokens, where attention takes another path. */
const MAX_SENTENCES = 10;

interface Method {
  readonly sampling: Partial<SamplingOptions>;
  readonly grammar?: string;
}

/** The API's default, greedy sampling, and the filters that most clients set. */
const USUAL: readonly Method[] = [
  { sampling: {} },
  { sampling: { temperature: 0 } },
  { sampling: { temperature: 0.8, topP: 0.95, topK: 40 } },
];

/** Every sampling method, and the usual ones more often. */
const ALL: readonly Method[] = [
  ...USUAL,
  { sampling: { temperature: 0.7, minP: 0.05, frequencyPenalty: 0.5, presencePenalty: 0.3, logitBias: [{ token: 300, bias: 2 }] } },
  ...USUAL,
  { sampling: { topP: 0.9, logprobs: 2 } },
  { sampling: {} },
  { sampling: {}, grammar: 'root ::= [A-Za-z ,.]+' },
];

export function question(random: () => number, sentences: number): ChatMessage {
  const pick = (from: readonly string[]): string => from[Math.floor(random() * from.length)] ?? '';
  return { role: 'user', content: Array.from({ length: sentences }, () => `${pick(TASKS)} ${pick(TOPICS)}.`).join(' ') };
}

export interface RequestOptions {
  readonly random: () => number;
  readonly methods: 'all' | 'usual';
  readonly maxTokens: number;
}

/** Chat requests as the gateway makes them. */
export function requests(count: number, { random, methods, maxTokens }: RequestOptions): GenerationRequest[] {
  const list = methods === 'all' ? ALL : USUAL;
  return Array.from({ length: count }, (_, n) => {
    const { sampling, ...rest } = list[n % list.length] ?? {};
    const seed = Math.floor(random() * 2 ** 32);
    const defaults = { maxTokens, temperature: 1, topP: 1, seed, stop: [] };
    const messages = [question(random, 1 + Math.floor(random() * MAX_SENTENCES))];
    return { messages, ...rest, sampling: { ...defaults, ...sampling } };
  });
}
