import { continuesPrompt, type GenerationRequest } from '../inference/generation.ts';

/**
 * Adds the fields by which the request digest of a receipt names the rules for prompts, grammars, draws and text. Stored receipts were
 * signed under earlier rules too, and a digest must not stand for two behaviours. Engines have one set of rules, and read none of these.
 */
export function withRevisionMarks(request: GenerationRequest): GenerationRequest {
  const { messages, toolUse, sampling } = request;
  return {
    ...request,
    replyRevision: 2,
    ...(messages && { chatRevision: 2, nativeTemplate: true }),
    ...(messages?.some(({ role }) => role === 'tool') && { plainResults: true }),
    ...(continuesPrompt(request) && { continuesPrompt: true }),
    ...(toolUse && toolUse.choice !== 'none' && { toolUse: { ...toolUse, freeArguments: true } }),
    ...(sampling.temperature > 0 && { sampling: { ...sampling, seedPerPosition: true, unsortedDraws: true } }),
  };
}
