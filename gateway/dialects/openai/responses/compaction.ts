import { z } from 'zod';

import { AnswerReader } from '#gateway/inference/answer-reader.ts';
import type { BodyRenderer, Dialect, WholeCompletion } from '#gateway/inference/dialect.ts';
import { encodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { GridError } from '#runtime/errors.ts';

import { BadChatRequest, openAiError } from '../errors.ts';
import { bodyParser } from '../request-body.ts';
import type { ConversationItem } from './conversation-items.ts';
import type { KeptResponses } from './kept-responses.ts';
import { usageObject } from './response-objects.ts';
import { Body, parseResponsesRequest } from './schema-responses.ts';

/** `POST /v1/responses/compact`: the model summarizes a conversation, and the client sends the output in its place from then on. */

const { model, input, instructions, previous_response_id: previous, service_tier: tier } = Body.shape;
export const CompactBody = z.strictObject({
  model,
  input: input.nullish(),
  instructions,
  previous_response_id: previous,
  service_tier: tier,
});
const parseBody = bodyParser(CompactBody);

const MAX_SUMMARY_TOKENS = 2_048;
const REQUEST = {
  role: 'user',
  content:
    'Summarize this conversation. Your summary will replace everything except the messages of the user, and you will continue from it. ' +
    'State the goal, the decisions, what was done and found, and what is left to do. Keep exact names, paths and values. Write only the summary.',
} as const;

export function compactionDialect(responses: KeptResponses): Dialect<WholeCompletion> {
  return {
    formatError: (error, requestId) => openAiError(error, requestId, 'input'),
    parse({ by, body, requestId }, { created, newSeed, images }) {
      const { data, ignored } = parseBody(body);
      if ((data.input ?? data.previous_response_id) == null)
        throw new BadChatRequest('missing_required_parameter', 'input', "Missing required parameter: 'input' or 'previous_response_id'.");
      // Uses the input as the client sent it, because parsing has replaced the items of unknown types.
      const { input: sent } = body as { readonly input?: string | readonly unknown[] | null };
      const items = typeof sent === 'string' ? [{ role: 'user', content: sent }] : (sent ?? []);
      const asked = { ...data, input: [...items, REQUEST], max_output_tokens: MAX_SUMMARY_TOKENS, reasoning: { effort: 'none' } };
      const { chat, conversation, ...parsed } = parseResponsesRequest(asked, newSeed, responses.of(by.keyId), images);
      const unique = requestId.replaceAll('-', '');
      return {
        model: chat.model,
        requests: [chat.request],
        n: 1,
        quorum: 1,
        tier: chat.tier,
        ignored: [...ignored, ...parsed.ignored],
        prompt: chat.request.messages,
        renderBody: () => compactionRenderer(unique, created, conversation.slice(0, -1)),
      };
    },
  };
}

function compactionRenderer(unique: string, created: number, conversation: readonly ConversationItem[]): BodyRenderer {
  let completion = '';
  return {
    text: (_index, text) => void (completion += text),
    finished() {},
    body(usage) {
      const reader = new AnswerReader({ thoughts: true, calls: false });
      const parts = [...reader.push(completion), ...reader.end()];
      const summary = parts
        .map((part) => (part.type === 'content' ? part.text : ''))
        .join('')
        .trim();
      // With an empty summary, the client would discard its conversation and keep nothing in its place.
      if (summary === '') throw new GridError('MODEL_FAILED', 'the model wrote no summary', { fix: 'try again, or with a shorter input' });
      const messages = conversation.flatMap((item, at) => {
        if (!('role' in item) || item.role !== 'user') return [];
        const content = typeof item.content === 'string' ? [{ type: 'input_text', text: item.content }] : item.content;
        return [{ id: `msg_${unique}_${at}`, type: 'message', role: 'user', status: 'completed', content }];
      });
      const compaction = { id: `cmp_${unique}`, type: 'compaction', encrypted_content: encodeReasoning(summary) };
      const output = [...messages, compaction];
      return { id: `resp_${unique}`, object: 'response.compaction', created_at: created, output, usage: usageObject(usage) };
    },
  };
}
