import { z } from 'zod';

import { MAX_REVISED_REQUESTS } from '#contract/inference/batch-limits.ts';
import { ById } from '#contract/routes/parameters.ts';
import { BINARY, JSON_TYPE, MODEL_USERS, MODEL_VIEWERS, NO_KEY, type Routes } from '#contract/routes/route.ts';
import { POSITION } from '#gateway/inference/kept-streams.ts';
import { optional, textWithin } from '#gateway/inference/request/schema-parts.ts';

import { PageQuery } from './anthropic/models.ts';
import { MessageBody, PromptBody } from './anthropic/schema.ts';
import * as ollama from './ollama/schema.ts';
import { AUDIO_FORM } from './openai/audio-form.ts';
import { CompactBody } from './openai/responses/compaction.ts';
import { Body as ResponseBody } from './openai/responses/schema-responses.ts';
import { CompletionBody } from './openai/schema-others.ts';
import { EmbeddingBody, RerankBody, ScoreBody } from './openai/schema-search.ts';
import { Body as ChatBody } from './openai/schema.ts';
import { DetokenizeBody, TokenizeBody } from './openai/tokenizer.ts';

export const PURPOSES = ['batch', 'user_data'] as const;
const MAX_LISTED = 10_000;
const FileQuery = z.object({
  limit: z.coerce.number().int().min(1).max(MAX_LISTED).default(MAX_LISTED),
  after: z.string().max(200).optional(),
  order: z.enum(['asc', 'desc']).default('desc'),
  purpose: z.string().max(100).optional(),
});
const ByFile = z.object({ id: z.string().regex(/^file-[\w-]{1,100}$/) });
export const BatchBody = z.strictObject({
  input_file_id: z.string().min(1).max(200),
  endpoint: z.string().min(1).max(200),
  completion_window: z.literal('24h'),
  metadata: optional(z.record(textWithin(0, 64), textWithin(0, 512))),
});
const RequestDigests = z.strictObject({ requests: z.array(z.string().regex(/^[0-9a-f]{32}$/)).max(MAX_REVISED_REQUESTS) });
const ByBatch = z.object({ id: z.string().regex(/^batch_[\w-]{1,100}$/) });
const BatchQuery = z.object({ limit: z.coerce.number().int().min(1).max(100).default(20), after: z.string().max(200).optional() });
const StreamQuery = z.strictObject({
  from: z.string().regex(POSITION, 'expected the position of an event: the part of its id after the colon').optional(),
});

const EVENTS = 'text/event-stream';
const streamable = { response: [JSON_TYPE, EVENTS] };
const streamableAsNdjson = { response: [JSON_TYPE, 'application/x-ndjson'] };
const FILE_FORM = {
  type: 'object',
  properties: { file: { type: 'string', contentMediaType: BINARY }, purpose: { enum: PURPOSES } },
  required: ['file', 'purpose'],
};
const audio = { upload: { 'multipart/form-data': AUDIO_FORM }, response: [JSON_TYPE, 'text/plain', EVENTS] };
const MODEL_LIST = 'With the header `anthropic-version` the list has Anthropic’s form. Only that form uses the query parameters.';

/** The routes of the model API, by tag. Their responses and errors have the formats of OpenAI, Anthropic and Ollama. */
export const DIALECT_ROUTES = {
  'OpenAI API': {
    'GET /v1/models': {
      id: 'listModels',
      summary: 'List the models that the key may call',
      roles: MODEL_VIEWERS,
      description: MODEL_LIST,
      query: PageQuery,
      unparsed: true,
    },
    'GET /v1/models/*': { id: 'getModel', summary: 'Get a model', roles: MODEL_VIEWERS, wildcard: 'model' },
    'POST /v1/chat/completions': {
      id: 'createChatCompletion',
      summary: 'Complete a conversation',
      roles: MODEL_USERS,
      body: ChatBody,
      ...streamable,
      unparsed: true,
      audit: false,
    },
    'POST /v1/completions': {
      id: 'createCompletion',
      summary: 'Complete a text',
      roles: MODEL_USERS,
      body: CompletionBody,
      ...streamable,
      unparsed: true,
      audit: false,
    },
    'POST /v1/responses': {
      id: 'createResponse',
      summary: 'Create a response',
      roles: MODEL_USERS,
      body: ResponseBody,
      ...streamable,
      unparsed: true,
      audit: false,
    },
    'POST /v1/responses/compact': {
      id: 'compactResponse',
      summary: 'Summarize a conversation',
      roles: MODEL_USERS,
      body: CompactBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/responses/input_tokens': {
      id: 'countInputTokens',
      summary: 'Count the input tokens of a response',
      roles: MODEL_USERS,
      body: ResponseBody,
      unparsed: true,
      audit: false,
    },
    'GET /v1/responses/:id': { id: 'getResponse', summary: 'Get a stored response', roles: MODEL_USERS },
    'DELETE /v1/responses/:id': {
      id: 'deleteResponse',
      summary: 'Delete a stored response',
      roles: MODEL_USERS,
      audit: ['models', 'delete/deleted the stored response {target}'],
    },
    'GET /v1/streams/:id': {
      id: 'resumeStream',
      summary: 'Resume a stream after `Last-Event-ID` or `from`',
      roles: MODEL_USERS,
      params: ById,
      query: StreamQuery,
      response: [EVENTS],
    },
    'POST /v1/embeddings': {
      id: 'createEmbeddings',
      summary: 'Compute embeddings',
      roles: MODEL_USERS,
      body: EmbeddingBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/rerank': {
      id: 'rerank',
      summary: 'Rank documents by their relevance to a query',
      roles: MODEL_USERS,
      body: RerankBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/score': {
      id: 'score',
      summary: 'Score pairs of texts with a reranker',
      roles: MODEL_USERS,
      body: ScoreBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/audio/transcriptions': {
      id: 'createTranscription',
      summary: 'Transcribe a recording',
      roles: MODEL_USERS,
      ...audio,
      streamed: true,
      audit: false,
    },
    'POST /v1/audio/translations': {
      id: 'createTranslation',
      summary: 'Translate a recording into English text',
      roles: MODEL_USERS,
      ...audio,
      streamed: true,
      audit: false,
    },
    'POST /v1/tokenize': {
      id: 'tokenize',
      summary: 'Convert text to tokens',
      roles: MODEL_USERS,
      body: TokenizeBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/detokenize': {
      id: 'detokenize',
      summary: 'Convert tokens to text',
      roles: MODEL_USERS,
      body: DetokenizeBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/apply-template': {
      id: 'applyTemplate',
      summary: 'Render a conversation with the chat template',
      roles: MODEL_USERS,
      body: ChatBody,
      unparsed: true,
      audit: false,
    },
    'POST /v1/files': {
      id: 'createFile',
      summary: 'Upload a file',
      roles: MODEL_USERS,
      upload: { 'multipart/form-data': FILE_FORM },
      audit: ['models', 'upload/uploaded the file {target}'],
    },
    'GET /v1/files': { id: 'listFiles', summary: 'List files', roles: MODEL_USERS, query: FileQuery },
    'GET /v1/files/:id': { id: 'getFile', summary: 'Get the name and size of a file', roles: MODEL_USERS, params: ByFile },
    'GET /v1/files/:id/content': {
      id: 'getFileContent',
      summary: 'Download a file',
      roles: MODEL_USERS,
      params: ByFile,
      response: [BINARY],
    },
    'DELETE /v1/files/:id': {
      id: 'deleteFile',
      summary: 'Delete a file',
      roles: MODEL_USERS,
      params: ByFile,
      audit: ['models', 'delete/deleted the file {target}'],
    },
    'POST /v1/batches': {
      id: 'createBatch',
      summary: 'Run the requests of a file as a batch',
      roles: MODEL_USERS,
      body: BatchBody,
      unparsed: true,
      audit: ['models', 'start/started the batch {target}'],
    },
    'GET /v1/batches': { id: 'listBatches', summary: 'List batches', roles: MODEL_USERS, query: BatchQuery },
    'GET /v1/batches/:id': { id: 'getBatch', summary: 'Get the state of a batch', roles: MODEL_USERS, params: ByBatch },
    'POST /v1/batches/:id/cancel': {
      id: 'cancelBatch',
      summary: 'Cancel a batch',
      roles: MODEL_USERS,
      params: ByBatch,
      audit: ['models', 'cancel/cancelled the batch {target}'],
    },
    'POST /v1/batches/revisions': {
      id: 'getRequestRevisions',
      summary: 'Get the revisions of a table’s requests',
      roles: MODEL_USERS,
      body: RequestDigests,
      audit: false,
    },
    'POST /v1/batches/discard': {
      id: 'discardAnswers',
      summary: 'Discard the answers to a table’s requests',
      roles: MODEL_USERS,
      body: RequestDigests,
      audit: ['models', 'delete/discarded the answers of a table'],
    },
    'OPTIONS /v1/*': {
      id: 'preflight',
      summary: 'Answer a browser’s CORS preflight request',
      roles: NO_KEY,
      wildcard: 'path',
      status: 204,
      response: [],
      audit: false,
    },
  },
  'Anthropic API': {
    'POST /v1/messages': {
      id: 'createMessage',
      summary: 'Create a message',
      roles: MODEL_USERS,
      body: MessageBody,
      ...streamable,
      unparsed: true,
      audit: false,
    },
    'POST /v1/messages/count_tokens': {
      id: 'countTokens',
      summary: 'Count the tokens of a prompt',
      roles: MODEL_USERS,
      body: PromptBody,
      unparsed: true,
      audit: false,
    },
  },
  'Ollama API': {
    'GET /api/version': { id: 'ollamaVersion', summary: 'Get the release of Ollama whose API the grid follows', roles: MODEL_VIEWERS },
    'GET /api/tags': { id: 'ollamaList', summary: 'List the models that the key may call', roles: MODEL_VIEWERS },
    'GET /api/ps': { id: 'ollamaListLoaded', summary: 'List the loaded models', roles: MODEL_VIEWERS },
    'POST /api/show': {
      id: 'ollamaShow',
      summary: 'Describe a model',
      roles: MODEL_VIEWERS,
      body: ollama.ShowBody,
      unparsed: true,
      audit: false,
    },
    'POST /api/pull': {
      id: 'ollamaPull',
      summary: 'Succeed if the grid has the model',
      roles: MODEL_VIEWERS,
      body: ollama.ShowBody,
      unparsed: true,
      audit: false,
    },
    'POST /api/chat': {
      id: 'ollamaChat',
      summary: 'Complete a conversation',
      roles: MODEL_USERS,
      body: ollama.ChatBody,
      ...streamableAsNdjson,
      unparsed: true,
      audit: false,
    },
    'POST /api/generate': {
      id: 'ollamaGenerate',
      summary: 'Answer or continue a prompt',
      roles: MODEL_USERS,
      body: ollama.GenerateBody,
      ...streamableAsNdjson,
      unparsed: true,
      audit: false,
    },
    'POST /api/embed': {
      id: 'ollamaEmbed',
      summary: 'Compute embeddings',
      roles: MODEL_USERS,
      body: ollama.EmbedBody,
      unparsed: true,
      audit: false,
    },
    'POST /api/embeddings': {
      id: 'ollamaEmbeddings',
      summary: 'Compute the embedding of one text',
      roles: MODEL_USERS,
      body: ollama.EmbeddingsBody,
      unparsed: true,
      audit: false,
    },
    'OPTIONS /api/*': {
      id: 'ollamaPreflight',
      summary: 'Answer a CORS preflight request for Ollama’s API',
      roles: NO_KEY,
      wildcard: 'path',
      status: 204,
      response: [],
      audit: false,
    },
  },
} satisfies Record<string, Routes>;
