import type { FromAgent } from '#contract/agent/agent-link.ts';
import { hasConvertedImages, hasImages, IMAGES } from '#contract/inference/chat-image.ts';
import {
  CONTINUED_PROMPTS,
  FREE_ARGUMENTS,
  type GenerationRequest,
  MANY_TOOLS,
  NATIVE_TEMPLATES,
  type PromptScope,
} from '#contract/inference/generation.ts';
import { type ModelTask, SEARCH_TASKS } from '#contract/inference/model-task.ts';
import { LOAD_PLANS } from '#contract/inference/model-settings.ts';
import {
  CHAT_REVISION_2,
  CONVERTED_IMAGES,
  GIVEN_FIELDS,
  PLAIN_RESULTS,
  PROMPT_POOLS,
  REPLY_REVISION_2,
} from '#contract/inference/inference-features.ts';

/** The feature of an agent that understands all of generation.ts and model-task.ts in contract/inference. */
export const GENERATION_2 = 'generation-2';

/** The feature of agents that sign their completions and audit those of others. */
export const RECEIPTS = 'receipts';

/** The feature of agents that sign and audit likelihoods too. */
export const RECEIPTS_2 = 'receipts-2';

/** The feature of agents that report the text of the tokens in an audit. */
const TEXT_AUDITS = 'text-audits';

/** The feature of agents that load a model with a LoRA adapter. */
export const ADAPTERS = 'adapters';

/** The feature of agents that take grammars of more characters than SHORT_GRAMMAR. */
const LONG_GRAMMARS = 'long-grammars';
const SHORT_GRAMMAR = 200_000;

/** The feature of agents that can sample from unsorted candidates. */
const UNSORTED_DRAWS = 'unsorted-draws';

/** The feature of agents that take more than FEW_STOPS stop strings. */
const MANY_STOPS = 'many-stops';
const FEW_STOPS = 4;

/** The feature of agents that can end a completion's text with its stop string. */
const INCLUDED_STOPS = 'included-stops';

/** The feature of agents that read the names of control tokens in a prompt. */
const CONTROL_TOKENS = 'control-tokens';

/** The feature reported by agents that separate a model's reasoning from its content. */
const REASONING = 'thoughts';

/** The feature of agents that add every bias and penalty to its logit unchanged, for any token. */
const ADDED_BIASES = 'added-biases';

/** The feature of agents that reuse a cached prompt only for the same tenant. */
const TENANT_CACHES = 'tenant-caches';

/** Features for the request fields and tasks of the same names in contract/inference. */
const REPETITION_PENALTY = 'repetition-penalty';
const INFILL = 'infill';
const TOKENIZER = 'tokenizer';

/** The feature reported by agents that accept tool names of more than SHORT_TOOL_NAME characters. */
const LONG_TOOL_NAMES = 'long-tool-names';
const SHORT_TOOL_NAME = 64;

function hasLongToolName({ toolUse, messages = [] }: GenerationRequest): boolean {
  const isLong = ({ name }: { readonly name: string }): boolean => name.length > SHORT_TOOL_NAME;
  return toolUse?.tools.some(isLong) === true || messages.some(({ toolCalls }) => toolCalls?.some(isLong));
}

/** The limits of agents without the feature `many-tools`. */
const FEW_TOOLS = 128;
const SHORT_DESCRIPTION = 20_000;

function hasManyTools({ toolUse, messages = [] }: GenerationRequest): boolean {
  const tools = toolUse?.tools ?? [];
  if (tools.length > FEW_TOOLS || tools.some(({ description = '' }) => description.length > SHORT_DESCRIPTION)) return true;
  return messages.some(({ toolCalls = [] }) => toolCalls.length > FEW_TOOLS);
}

const FIRST_VERSION_FIELDS = new Set(['messages', 'sampling', 'maxTokens', 'temperature', 'topP', 'seed', 'stop']);

/**
 * Adapts a request to the agent: every agent ends the session when it receives an unknown field. Null if such a field
 * affects the completion.
 */
export function requestFor(request: GenerationRequest, features: ReadonlySet<string>): GenerationRequest | null {
  if ((request.grammar?.length ?? 0) > SHORT_GRAMMAR && !features.has(LONG_GRAMMARS)) return null;
  if (request.sampling.unsortedDraws === true && !features.has(UNSORTED_DRAWS)) return null;
  if (request.sampling.stop.length > FEW_STOPS && !features.has(MANY_STOPS)) return null;
  if (request.sampling.includeStop !== undefined && !features.has(INCLUDED_STOPS)) return null;
  if (request.controlTokens === true && !features.has(CONTROL_TOKENS)) return null;
  if (request.sampling.repetition !== undefined && !features.has(REPETITION_PENALTY)) return null;
  if (request.suffix !== undefined && !features.has(INFILL)) return null;
  if (!features.has(LONG_TOOL_NAMES) && hasLongToolName(request)) return null;
  if (!features.has(MANY_TOOLS) && hasManyTools(request)) return null;
  if (request.toolUse?.freeArguments === true && !features.has(FREE_ARGUMENTS)) return null;
  if (request.thinking !== undefined && !features.has(REASONING)) return null;
  if (!features.has(IMAGES) && hasImages(request)) return null;
  if (!features.has(CONVERTED_IMAGES) && hasConvertedImages(request)) return null;
  if (request.chatRevision !== undefined && !features.has(CHAT_REVISION_2)) return null;
  if (request.replyRevision !== undefined && !features.has(REPLY_REVISION_2)) return null;
  if (request.givenFields !== undefined && !features.has(GIVEN_FIELDS)) return null;
  if (request.plainResults === true && !features.has(PLAIN_RESULTS)) return null;
  if (request.nativeTemplate === true && !features.has(NATIVE_TEMPLATES)) return null;
  if (request.continuesPrompt === true && !features.has(CONTINUED_PROMPTS)) return null;
  if (features.has(GENERATION_2)) return request;
  // An agent that cannot resume a completion needs no per-position seeds.
  const { seedPerPosition: _seedPerPosition, ...sampling } = request.sampling;
  const { priority: _priority, ...plain } = { ...request, sampling };
  const given = Object.entries({ ...plain, ...sampling }).filter(([, value]) => value !== undefined);
  return given.every(([name]) => FIRST_VERSION_FIELDS.has(name)) ? plain : null;
}

/** Whose prompt it is, as far as the agent understands that. */
export function promptScopeFor({ tenant, pools }: PromptScope, features: ReadonlySet<string>): PromptScope {
  if (tenant === undefined || !features.has(TENANT_CACHES)) return {};
  return pools !== undefined && features.has(PROMPT_POOLS) ? { tenant, pools } : { tenant };
}

type Ended = Extract<FromAgent, { type: 'generationEnded' }>;

/**
 * An end event as its tenant may see it: the tokens that an agent from before the first release had cached may come from another tenant's
 * prompt.
 */
export function endForTenant(end: Ended, features: ReadonlySet<string>): Ended {
  return end.cachedTokens === undefined || features.has(TENANT_CACHES) ? end : { ...end, cachedTokens: 0 };
}

/**
 * Whether an agent samples this request as auditors do. If not, it serves the request but neither signs nor audits the completion, because
 * honest devices would get strikes. Accumulated penalties can ban a token, which matters only under a grammar.
 */
function hasAuditableSampling({ sampling, grammar, toolUse }: GenerationRequest, features: ReadonlySet<string>): boolean {
  // An extreme repetition penalty rounds probabilities to 0, and an audit cannot rank those tokens when a grammar allows no others.
  const { penalty = 1 } = sampling.repetition ?? {};
  if ((penalty < 0.8 || penalty > 2) && (grammar !== undefined || toolUse !== undefined)) return false;
  const isBiased = sampling.logitBias !== undefined || (grammar !== undefined && (sampling.frequencyPenalty ?? 0) > 0);
  return !isBiased || features.has(ADDED_BIASES);
}

type AuthorTraits = Pick<Extract<ModelTask, { kind: 'audit' }>, 'kvCache' | 'hasNewAttention'>;

/** Whether an agent can judge a completion of this request. */
export function canAudit(request: GenerationRequest, features: ReadonlySet<string>, author: AuthorTraits = {}): boolean {
  if ((author.kvCache ?? author.hasNewAttention) !== undefined && !features.has(LOAD_PLANS)) return false;
  return features.has(RECEIPTS) && hasAuditableSampling(request, features) && requestFor(request, features) !== null;
}

/** Requests the newest version of the signed statement that the agent supports. */
export function receiptOrderFor(request: GenerationRequest, features: ReadonlySet<string>): { receipt?: true | 2 } {
  if (!hasAuditableSampling(request, features)) return {};
  if (features.has(RECEIPTS_2)) return { receipt: 2 };
  return features.has(RECEIPTS) ? { receipt: true } : {};
}

/** Whether this is a tokenizer task that the agent does not support. */
export function lacksTokenizer(task: ModelTask, features: ReadonlySet<string>): boolean {
  if (task.kind === 'tokenize-prompt') return !features.has(TOKENIZER) || requestFor(task.request, features) === null;
  return (task.kind === 'tokenize' || task.kind === 'detokenize') && !features.has(TOKENIZER);
}

/**
 * Whether the task needs a feature for search that the agent lacks. Without `search-tasks` it returns an empty vector for an empty text.
 */
export function lacksSearchTasks(task: ModelTask, features: ReadonlySet<string>): boolean {
  if ('instruction' in task) return !features.has(CHAT_REVISION_2);
  const isNeeded = task.kind === 'score-prompt' || 'truncation' in task || (task.kind === 'embedding' && task.inputs.includes(''));
  return isNeeded && !features.has(SEARCH_TASKS);
}

/** Adapts a task to the agent: an auditor from before the first release checks only the tokens. */
export function taskFor(task: ModelTask, features: ReadonlySet<string>): ModelTask {
  if (task.kind !== 'audit' || features.has(TEXT_AUDITS)) return task;
  const { likelihoods, textFrom: _textFrom, ...plain } = task;
  return features.has(RECEIPTS_2) ? { ...plain, likelihoods } : plain;
}
