import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { possibleControlNames, quotedText, usualControlNames } from '#contract/inference/usual-control-names.ts';

import { mayCallTools } from './request/chat-request.ts';

function needsTools(request: GenerationRequest): boolean {
  return mayCallTools(request) || (request.messages ?? []).some(({ role }) => role === 'tool');
}

/** How a server's reply may differ from the built-in engine's, as entries of `x-corpgrid-ignored` and `x-corpgrid-schema`. */
export function serverDifferences(found: FoundModel, requests: readonly GenerationRequest[]): { ignored: string[]; schemaNotes: string[] } {
  const entryIf = (entry: string, applies: (request: GenerationRequest) => boolean | undefined): string[] =>
    found.model.size === UPSTREAM_SIZE && requests.some(applies) ? [entry] : [];
  const doubtfulNames = found.showsControlTokens === true ? usualControlNames : possibleControlNames;
  return {
    ignored: [
      ...entryIf('unverified=prefill', ({ messages }) => found.takesPrefill !== true && messages?.at(-1)?.role === 'assistant'),
      ...entryIf('unverified=tools', (request) => found.takesTools !== true && needsTools(request)),
      ...entryIf('unverified=argument_whitespace', (request) => found.keepsArgumentWhitespace !== true && mayCallTools(request)),
      // A server may leave out tokens that add no text to its stream, such as the first bytes of a character.
      ...entryIf('unverified=logprobs', ({ sampling }) => sampling.logprobs !== undefined),
      ...entryIf('unverified=control_tokens', (request) => doubtfulNames(quotedText(request)).length > 0),
    ],
    // A coding agent answers invalid arguments with an error that the model can correct, so only those of strict tools end the request.
    schemaNotes: entryIf(
      'unenforced=parameters',
      (request) => mayCallTools(request) && request.toolUse?.tools.some(({ strict }) => !strict),
    ),
  };
}

/** How a server's values may differ from the built-in engine's, as entries of `x-corpgrid-ignored`. */
export function taskDifferences(found: FoundModel, task: ModelTask): string[] {
  if (found.model.size !== UPSTREAM_SIZE) return [];
  if (task.kind === 'rerank' && found.takesTokenTypes !== true) return ['unverified=token_types'];
  const hasTokens = task.kind === 'embedding' && task.inputs.some((input) => typeof input !== 'string');
  return hasTokens && found.showsEnclosingTokens !== true ? ['unverified=enclosing_tokens'] : [];
}
