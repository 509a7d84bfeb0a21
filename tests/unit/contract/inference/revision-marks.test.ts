import { expect, it } from 'vitest';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { withRevisionMarks } from '#contract/receipts/revision-marks.ts';

const sampling = { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] };

it('a text completion is signed with the rules of its text', () => {
  expect(withRevisionMarks({ prompt: 'a', sampling })).toEqual({ prompt: 'a', sampling, replyRevision: 2, continuesPrompt: true });
});

it('a sampled chat with tools is signed with the rules of its prompt, its grammar and its draws', () => {
  const messages = [{ role: 'tool' as const, content: 'a', toolCallId: 'b' }];
  const toolUse = { tools: [{ name: 'f', parameters: '{}' }], choice: 'auto' as const, parallel: true };
  expect(GenerationRequest.parse(withRevisionMarks({ messages, toolUse, sampling: { ...sampling, temperature: 1 } }))).toEqual({
    messages,
    toolUse: { ...toolUse, freeArguments: true },
    sampling: { ...sampling, temperature: 1, seedPerPosition: true, unsortedDraws: true },
    replyRevision: 2,
    chatRevision: 2,
    nativeTemplate: true,
    plainResults: true,
  });
});
