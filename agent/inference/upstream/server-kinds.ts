import type { GenerationRequest } from '#contract/inference/generation.ts';
import { EFFORT_VARIABLES } from '#contract/inference/reasoning-effort.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import type { ServerAbility } from '#contract/inference/server-abilities.ts';

/** What each kind of server can do. Refusals, the abilities of an offer and docs/reference/server-kinds.md are derived from it. */

export type ServerKind = 'vllm' | 'sglang' | 'llama-server' | 'ollama' | 'other';

/** The parts of a request that some server would drop, under the names that errors show. */
export const FEATURES = {
  // The default of Ollama's dialect is no reason to refuse.
  top_k: ({ sampling, givenFields }) => sampling.topK !== undefined && givenFields?.includes('topK') !== false,
  min_p: ({ sampling }) => sampling.minP !== undefined,
  repetition_penalty: ({ sampling }) => (sampling.repetition?.penalty ?? 1) !== 1,
  repeat_last_n: ({ sampling, givenFields }) =>
    (sampling.repetition?.window ?? NO_TOKEN_LIMIT) < NO_TOKEN_LIMIT && givenFields?.includes('repetitionWindow') === true,
  logit_bias: ({ sampling }) => sampling.logitBias !== undefined,
  logprobs: ({ sampling }) => sampling.logprobs !== undefined,
  chat_template_kwargs: ({ templateArguments = '{}' }) =>
    Object.keys(JSON.parse(templateArguments) as object).some((name) => !EFFORT_VARIABLES.has(name)),
  'a prompt of tokens': ({ prompt }) => Array.isArray(prompt),
} satisfies Record<string, (request: GenerationRequest) => boolean>;
export type Feature = keyof typeof FEATURES;

interface KindRecord {
  readonly title: string;
  readonly refuses: readonly Feature[];
  /** Those that hold for all of its models. The agent observes others. */
  readonly abilities: readonly ServerAbility[];
  /** Whose fields it has beyond OpenAI's for sampling. Only llama.cpp's penalties have a window. */
  readonly samplers?: 'vllm' | 'llama.cpp';
  /** Whose `/tokenize` it has. */
  readonly tokenizer?: 'vllm' | 'llama.cpp';
  /** The fields of a message in which it takes earlier reasoning. */
  readonly reasoningFields: readonly string[];
}

const KNOWN: readonly ServerAbility[] = ['enforcesContext', 'takesSampling', 'takesTemplateVariables'];
const LIKE_VLLM = {
  refuses: ['repeat_last_n'],
  abilities: [...KNOWN, 'takesPrefill', 'takesLogitBias', 'showsEnclosingTokens'],
  samplers: 'vllm',
  tokenizer: 'vllm',
} as const;

export const KINDS: Readonly<Record<ServerKind, KindRecord>> = {
  vllm: {
    ...LIKE_VLLM,
    title: 'vLLM',
    // SGLang is asked for these counts too, but its older versions ignore that.
    abilities: [...LIKE_VLLM.abilities, 'countsEachEvent'],
    reasoningFields: ['reasoning', 'reasoning_content'],
  },
  sglang: { ...LIKE_VLLM, title: 'SGLang', reasoningFields: ['reasoning_content'] },
  'llama-server': {
    title: 'llama-server',
    refuses: [],
    abilities: [...KNOWN, 'showsControlTokens', 'showsEnclosingTokens', 'countsEachEvent'],
    samplers: 'llama.cpp',
    tokenizer: 'llama.cpp',
    reasoningFields: ['reasoning_content'],
  },
  ollama: {
    title: 'Ollama',
    refuses: ['logit_bias', 'logprobs', 'chat_template_kwargs', 'a prompt of tokens'],
    abilities: KNOWN,
    samplers: 'llama.cpp',
    reasoningFields: ['thinking'],
  },
  // An unknown server may refuse any field that OpenAI does not define.
  other: {
    title: 'others',
    refuses: ['top_k', 'min_p', 'repetition_penalty', 'repeat_last_n', 'a prompt of tokens'],
    abilities: [],
    reasoningFields: [],
  },
};

/** SGLang follows vLLM's extensions of OpenAI's API. */
export const isLikeVllm = (kind: ServerKind): boolean => KINDS[kind].tokenizer === 'vllm';

export const hasTokenizer = (kind: ServerKind): boolean => KINDS[kind].tokenizer !== undefined;
