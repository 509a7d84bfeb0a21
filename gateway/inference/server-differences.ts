import { knownContext } from '#actors/model-pool/found-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import type { ChatMessage, GenerationRequest, GivenField } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import type { ServerAbility } from '#contract/inference/server-abilities.ts';
import { possibleControlNames, quotedText, usualControlNames } from '#contract/inference/usual-control-names.ts';

import { hasLooseTools, mayCallTools } from './request/chat-request.ts';

/**
 * Each part of a request is reported as unverified, unless all servers of the model are known to treat it as the built-in engine does. The
 * tables have a row for every field, so a new field does not compile until it has one.
 */

/** Returns the name to report, or false. */
type Doubt = (request: GenerationRequest, found: FoundModel) => string | false;
/**
 * `enforced`: the agent applies the field itself, checks the result, or refuses it (`refuseUnsupported`).
 * `internal`: the field asks nothing of a server.
 */
type Row = 'enforced' | 'internal' | Doubt | readonly Doubt[];

/** @param ability null if no server is known to have it */
function unless(ability: ServerAbility | null, name: string, isSet: (request: GenerationRequest) => boolean | undefined): Doubt {
  return (request, found) => (ability === null || found[ability] !== true) && isSet(request) === true && name;
}

const isGiven = ({ givenFields }: GenerationRequest, field: GivenField): boolean => givenFields?.includes(field) === true;

/** For a field that has no effect at temperature 0. */
const ofDraws = (field: GivenField, name: string): Doubt =>
  unless('takesSampling', name, (request) => isGiven(request, field) && request.sampling.temperature > 0);

const ofPenalty = (field: 'frequencyPenalty' | 'presencePenalty' | 'repetition', name: string): Doubt =>
  unless('takesSampling', name, ({ sampling }) => sampling[field] !== undefined);

/** Servers join two last messages of the assistant, continue one with calls, or resume its reasoning. */
function hasUnusualEnd({ messages = [] }: GenerationRequest): boolean {
  const last = messages.at(-1);
  if (last?.role !== 'assistant') return false;
  return messages.at(-2)?.role === 'assistant' || last.toolCalls !== undefined || (last.content === '' && Boolean(last.thoughts));
}

/** A server removes the syntax of calls and the empty line after reasoning, in which the built-in engine finds stop strings. */
function mayMissStop(request: GenerationRequest): boolean {
  return request.sampling.stop.some((stop) => mayCallTools(request) || (request.thinking !== undefined && /^\s/.test(stop)));
}

/** A prompt has at most about as many tokens as bytes. */
function mayExceedContext(request: GenerationRequest, found: FoundModel): string | false {
  if (found.enforcesContext === true) return false;
  const text = typeof request.prompt === 'string' ? request.prompt : quotedText(request);
  return Buffer.byteLength(text) > (knownContext(found) ?? Infinity) && 'context';
}

const SAMPLING: Record<keyof SamplingOptions, Row> = {
  maxTokens: 'enforced',
  temperature: unless('takesSampling', 'temperature', (request) => isGiven(request, 'temperature')),
  topP: ofDraws('topP', 'top_p'),
  topK: ofDraws('topK', 'top_k'),
  minP: ofDraws('minP', 'min_p'),
  seed: ofDraws('seed', 'seed'),
  stop: [
    // If the agent ends a reply at a stop string, the server's final counts never arrive.
    unless('countsEachEvent', 'usage', ({ sampling }) => sampling.stop.length > 0),
    unless(null, 'stop', mayMissStop),
  ],
  includeStop: 'enforced',
  frequencyPenalty: ofPenalty('frequencyPenalty', 'frequency_penalty'),
  presencePenalty: ofPenalty('presencePenalty', 'presence_penalty'),
  repetition: ofPenalty('repetition', 'repetition_penalty'),
  logitBias: unless('takesLogitBias', 'logit_bias', ({ sampling }) => sampling.logitBias !== undefined),
  // A server may leave out tokens that add no text to its stream, such as the first bytes of a character.
  logprobs: unless(null, 'logprobs', ({ sampling }) => sampling.logprobs !== undefined),
  seedPerPosition: 'internal',
  unsortedDraws: 'internal',
};

const MESSAGE: Record<keyof ChatMessage, Row> = {
  role: [
    unless('takesPrefill', 'prefill', ({ messages }) => messages?.at(-1)?.role === 'assistant'),
    unless(null, 'prefill', hasUnusualEnd),
  ],
  content: (request, { showsControlTokens }) =>
    (showsControlTokens === true ? usualControlNames : possibleControlNames)(quotedText(request)).length > 0 && 'control_tokens',
  toolCalls: unless('takesTools', 'tools', ({ messages }) => messages?.some(({ role, toolCalls }) => role === 'tool' || toolCalls)),
  toolCallId: 'internal',
  thoughts: unless('takesTemplateVariables', 'earlier_reasoning', ({ messages }) => messages?.some(({ thoughts }) => thoughts)),
  images: unless('readsImages', 'images', hasImages),
};

const REQUEST: Record<keyof GenerationRequest, Row | readonly Row[]> = {
  messages: Object.values(MESSAGE),
  sampling: Object.values(SAMPLING),
  prompt: unless('showsEnclosingTokens', 'empty_prompt', ({ prompt, suffix }) => prompt === '' && suffix === undefined),
  suffix: 'enforced',
  toolUse: [unless('takesTools', 'tools', mayCallTools), unless('keepsArgumentWhitespace', 'argument_whitespace', mayCallTools)],
  grammar: 'enforced',
  jsonSchema: 'enforced',
  wholeSchema: 'internal',
  thinking: [
    unless('stopsReasoning', 'reasoning_effort', (request) => isGiven(request, 'thinking') && request.thinking === 'none'),
    unless('takesTemplateVariables', 'reasoning_effort', ({ thinking = 'auto' }) => thinking !== 'auto' && thinking !== 'none'),
  ],
  // The agent counts the events of reasoning, which a server may join, or leave in the content.
  reasoningBudget: unless(null, 'reasoning_budget', ({ reasoningBudget }) => reasoningBudget !== undefined),
  templateArguments: unless('takesTemplateVariables', 'chat_template_kwargs', ({ templateArguments }) => templateArguments !== undefined),
  needsDocuments: 'enforced',
  plainResults: 'internal',
  template: 'enforced',
  deterministic: 'enforced',
  resume: 'enforced',
  controlTokens: 'internal',
  continuesPrompt: 'internal',
  nativeTemplate: 'internal',
  chatRevision: 'internal',
  replyRevision: 'internal',
  givenFields: 'internal',
  priority: 'internal',
};

const DOUBTS = [...Object.values(REQUEST), mayExceedContext].flat(2).filter((row) => typeof row === 'function');

function entriesOf({ variants }: FoundModel, names: readonly (string | false)[]): string[] {
  // No server reveals its weights or its pooling, so two that list one id may run different models.
  const all = new Set([...names, (variants?.upstreams ?? 0) > 1 && 'weights']);
  return [...all].flatMap((name) => (name === false ? [] : `unverified=${name}`));
}

/** How a server's reply may differ from the built-in engine's, as entries of `x-corpgrid-ignored` and `x-corpgrid-schema`. */
export function serverDifferences(found: FoundModel, requests: readonly GenerationRequest[]): { ignored: string[]; schemaNotes: string[] } {
  if (found.model.size !== UPSTREAM_SIZE) return { ignored: [], schemaNotes: [] };
  const names = requests.flatMap((request) => DOUBTS.map((doubt) => doubt(request, found)));
  return { ignored: entriesOf(found, names), schemaNotes: requests.some(hasLooseTools) ? ['unenforced=parameters'] : [] };
}

/** How a server's values may differ from the built-in engine's, as entries of `x-corpgrid-ignored`. */
export function taskDifferences(found: FoundModel, task: ModelTask): string[] {
  if (found.model.size !== UPSTREAM_SIZE) return [];
  const hasTokens = task.kind === 'embedding' && task.inputs.some((input) => typeof input !== 'string');
  return entriesOf(found, [
    task.kind === 'rerank' && found.takesTokenTypes !== true && 'token_types',
    hasTokens && found.showsEnclosingTokens !== true && 'enclosing_tokens',
  ]);
}
