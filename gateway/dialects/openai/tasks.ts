import { ASK } from '#actors/ask-deadlines.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { areLogits, asRelevances, isCausalReranker, logitOf } from '#contract/inference/relevance.ts';
import { followedBy, type Whole } from '#gateway/inference/http-reply.ts';
import { admitAndParse, type EndpointCall, type InferenceContext, nowInSeconds, requireModel } from '#gateway/inference/intake.ts';
import { withAliases } from '#gateway/inference/model-names.ts';
import { startTask, type Task } from '#gateway/inference/task.ts';
import { Vectors } from '#gateway/inference/vectors.ts';

import { missingParameter, refuse } from '../../inference/request/bad-request.ts';
import { BadChatRequest, openAiError, type OpenAiErrorReply } from './errors.ts';
import { parseEmbeddingRequest, parseRerankRequest, parseScoreRequest } from './schema-search.ts';

/** `POST /v1/embeddings`, `/v1/rerank` and `/v1/score`: tasks that return numbers instead of text. */

const OR_TRUNCATE = ', send "truncate": true, or ask an admin to run `corpgrid models set NAME --truncate on`';

/** This error is known only once the model has returned a vector. */
function tooManyDimensions(max: number, requestId: string): OpenAiErrorReply {
  const why = `Invalid value for 'dimensions': this model's vectors have ${max}.`;
  return openAiError(new BadChatRequest('invalid_value', 'dimensions', why), requestId);
}

/** @throws what `openAiError` can show */
export async function embeddingWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const { model, tier, task, ignored, base64, dimensions } = await admitAndParse(context, call, parseEmbeddingRequest);
  const vectors = new Vectors(dimensions);
  return startTask(context, call, {
    model,
    tier,
    task,
    ignored,
    values: (values) => vectors.add(values),
    render(promptTokens) {
      const max = vectors.all[0]?.length ?? 0;
      if (dimensions !== undefined && dimensions > max) return tooManyDimensions(max, call.requestId);
      const data = vectors.all.map((vector, index) => ({
        object: 'embedding',
        index,
        // The numbers of all vectors together would take six times their bytes in the heap.
        embedding: {
          toJSON: () => (base64 ? Buffer.from(vector.buffer, vector.byteOffset, vector.byteLength).toString('base64') : [...vector]),
        },
      }));
      return { status: 200, body: { object: 'list', data, model, usage: { prompt_tokens: promptTokens, total_tokens: promptTokens } } };
    },
    formatError: (error) => openAiError(error, call.requestId, 'input', OR_TRUNCATE),
  });
}

/** The model of a rerank request that names none. @throws BadChatRequest unless the key may call exactly one reranker */
async function onlyReranker({ args }: InferenceContext, { by }: EndpointCall): Promise<string> {
  const usable = withAliases(await args.models.names(undefined, ASK), by).filter(([, { kind }]) => kind === 'rerank');
  const [name, ...others] = new Map(usable.map(([each, { model }]) => [model.name, each])).values();
  if (name !== undefined && others.length === 0) return name;
  throw missingParameter('model', ' It may be left out only if the key can call exactly one reranker.');
}

/** @throws what `openAiError` can show */
export async function rerankWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const { tier, task, ignored, field, documents, topN, returnDocuments, rawScores, ...request } = await admitAndParse(
    context,
    call,
    parseRerankRequest,
  );
  const model = request.model ?? (await onlyReranker(context, call));
  const scores: number[] = [];
  return startRanking(context, call, {
    model,
    tier,
    task,
    ignored,
    values: (values) => void scores.push(...(values.scores ?? [])),
    render(promptTokens) {
      const ranked = asRelevances(scores)
        .map((score, index) => ({ index, score: rawScores ? logitOf(score) : score, ...(returnDocuments && { text: documents[index] }) }))
        .sort((a, b) => b.score - a.score || a.index - b.index)
        .slice(0, topN);
      if (field === 'texts') return { status: 200, body: ranked };
      const results = ranked.map(({ index, score, text }) => ({
        index,
        relevance_score: score,
        ...(returnDocuments && { document: { text } }),
      }));
      const usage = { prompt_tokens: promptTokens, total_tokens: promptTokens };
      const scale = areLogits(scores) && { converted_logits: true };
      return { status: 200, body: { id: `rerank-${context.args.randomId()}`, object: 'list', model, results, usage, ...scale } };
    },
    formatError: (error) => openAiError(error, call.requestId, field, OR_TRUNCATE),
  });
}

/** @throws BadChatRequest for an instruction that the model has no place for */
async function startRanking(context: InferenceContext, call: EndpointCall, work: Task & { readonly model: string }): Promise<Whole> {
  if ('instruction' in work.task && !isCausalReranker((await requireModel(context, call.by, work.model)).architecture))
    refuse('instruction', 'only a stored Qwen3 reranker reads one; leave it out, or put it into the query');
  return startTask(context, call, work);
}

/** vLLM's scores of pairs, in the order of the request. @throws what `openAiError` can show */
export async function scoreWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const { tasks, ...request } = await admitAndParse(context, call, parseScoreRequest);
  const model = request.model ?? (await onlyReranker(context, call));
  const scores: number[] = [];
  let tokens = 0;
  async function startFrom(at: number): Promise<Whole> {
    const task = tasks[at] as ModelTask; // there is at least one
    const part = { ...call, body: task };
    const whole = await startRanking(context, part, {
      ...request,
      model,
      task,
      values: (values) => void scores.push(...(values.scores ?? [])),
      render(promptTokens) {
        tokens += promptTokens;
        const data = asRelevances(scores).map((score, index) => ({ index, object: 'score', score }));
        const usage = { prompt_tokens: tokens, completion_tokens: 0, total_tokens: tokens };
        return { status: 200, body: { id: `score-${call.requestId}`, object: 'list', created: nowInSeconds(context), model, data, usage } };
      },
      formatError: (error) => openAiError(error, call.requestId, 'text_2'),
    });
    return at + 1 === tasks.length ? whole : followedBy(whole, () => startFrom(at + 1));
  }
  return startFrom(0);
}
