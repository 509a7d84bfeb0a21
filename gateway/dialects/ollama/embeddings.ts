import { z } from 'zod';

import { ModelTask } from '#contract/inference/model-task.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import type { HttpReply } from '#gateway/inference/dialect.ts';
import { followedBy, readyWhole, type Whole } from '#gateway/inference/http-reply.ts';
import { admitAndParse, type EndpointCall, type InferenceContext, requireModel } from '#gateway/inference/intake.ts';
import { refuse } from '#gateway/inference/request/bad-request.ts';
import { checkFinal, MAX_BYTES } from '#gateway/inference/request/final-check.ts';
import { lenientParser } from '#gateway/inference/request/lenient-parser.ts';
import { startTask } from '#gateway/inference/task.ts';
import { Vectors, withUnitLength } from '#gateway/inference/vectors.ts';

import { ollamaError } from './errors.ts';
import { nanoseconds } from './reply-writer.ts';
import { checkHasNoInput } from './request.ts';
import { EmbedBody, EmbeddingsBody } from './schema.ts';

/** The most inputs of one task. */
const MAX_INPUTS = 2_048;
/** The most numbers in all vectors of a response, which is built in memory. */
const MAX_NUMBERS = 2 ** 24;

/** A `num_ctx` below 3 has no room for text between the begin token and the end token. */
const ContextOption = z.looseObject({
  num_ctx: z
    .number()
    .min(3)
    .overwrite((tokens) => Math.min(Math.trunc(tokens), Number.MAX_SAFE_INTEGER)),
});

const parseEmbed = lenientParser(EmbedBody);
const parseEmbeddings = lenientParser(EmbeddingsBody);

interface Embedding {
  readonly model: string;
  readonly input: string | readonly string[];
  /** Without a value, the model's setting decides. */
  readonly truncates: boolean | null | undefined;
  /** The client's limit for the tokens of one input. */
  readonly maxTokens?: number | undefined;
  readonly dimensions?: number | undefined;
  readonly ignored: readonly string[];
  /** @param metrics empty if there was no input */
  readonly render: (vectors: readonly Float32Array[], metrics: object) => object;
}

/** `POST /api/embed`. @throws what `ollamaError` can show */
export async function embedWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const { data, ignored } = await admitAndParse(context, call, parseEmbed);
  const { model, input, truncate, dimensions, options } = data;
  if (!input?.length) checkHasNoInput(call.body, 'input');
  const { num_ctx: limit, ...others } = (truncate === false ? undefined : ContextOption.safeParse(options).data) ?? {};
  const found = limit === undefined ? undefined : (await requireModel(context, call.by, model)).model;
  // An upstream may refuse a request with a limit. The limit is not capped here, because the context size may differ between agents.
  const isGridModel = found !== undefined && found.size > UPSTREAM_SIZE;
  const maxTokens = isGridModel ? limit : undefined;
  const ignoresOptions = maxTokens === undefined ? options != null : Object.keys(others).length > 0;
  // Clients rely on the unit length, which not every model or upstream server gives.
  const render: Embedding['render'] = (vectors, metrics) => ({
    model,
    embeddings: vectors.map((vector) => [...withUnitLength(vector)]),
    ...metrics,
  });
  return embed(context, call, {
    model,
    input: input ?? '',
    truncates: truncate !== false,
    maxTokens,
    dimensions: dimensions || undefined,
    ignored: ignoresOptions ? [...ignored, 'options'] : ignored,
    render,
  });
}

/** `POST /api/embeddings`. @throws as `embedWhole` */
export async function embeddingsWhole(context: InferenceContext, call: EndpointCall): Promise<Whole> {
  const { data, ignored } = await admitAndParse(context, call, parseEmbeddings);
  if (!data.prompt) checkHasNoInput(call.body, 'prompt');
  const render: Embedding['render'] = ([vector = []]) => ({ embedding: [...vector] });
  return embed(context, call, { model: data.model, input: data.prompt ?? '', truncates: data.truncate, ignored, render });
}

async function embed(
  context: InferenceContext,
  call: EndpointCall,
  { model, input, truncates, maxTokens, dimensions, ignored, render }: Embedding,
): Promise<Whole> {
  if (input.length === 0) {
    await requireModel(context, call.by, model);
    return readyWhole(render([], {}));
  }
  const { clock } = context.args.host;
  const asked = clock.now();
  const texts = [input].flat();
  const vectors = new Vectors(dimensions);
  const truncation = truncates ? { truncation: { side: 'end' as const, ...(maxTokens !== undefined && { maxTokens }) } } : {};
  const formatError = (error: unknown): HttpReply => ollamaError(error, call.requestId);
  let started: number | undefined;
  let promptTokens = 0;
  const start = (inputs: string[]): Promise<Whole> =>
    startTask(
      context,
      { ...call, body: { inputs, truncate: truncates } },
      {
        model,
        tier: 'default',
        task: checkFinal(ModelTask, { kind: 'embedding', inputs, ...truncation }, () => 'input'),
        ignored,
        started: () => void (started ??= clock.now()),
        values: (values) => vectors.add(values),
        render(tokens) {
          promptTokens += tokens;
          const metrics = {
            total_duration: nanoseconds(clock.now() - asked),
            load_duration: nanoseconds((started ?? asked) - asked),
            prompt_eval_count: promptTokens,
          };
          // As in Ollama, more `dimensions` than the model has leave the vectors whole.
          return { status: 200, body: inputs === (later.at(-1) ?? first) ? render(vectors.all, metrics) : {} };
        },
        formatError,
      },
    );
  const [first = [], ...later] = tasksOf(texts);
  const startLater = async (inputs: string[]): Promise<Whole> => {
    const most = Math.max(MAX_INPUTS, Math.floor(MAX_NUMBERS / (vectors.all[0]?.length ?? 1)));
    return texts.length <= most ? start(inputs) : refuse('input', `expected at most ${most} texts for this model; send several requests`);
  };
  const all = later.reduce((before, inputs) => followedBy(before, () => startLater(inputs)), await start(first));
  return { ...all, over: all.over.catch(formatError) };
}

/** Divides a list into parts that fit a task. */
function tasksOf(texts: readonly string[]): string[][] {
  const tasks: string[][] = [];
  // Infinity makes the first text start a task.
  let bytes = Infinity;
  for (const text of texts) {
    const size = Buffer.byteLength(text);
    if (bytes + size > MAX_BYTES / 2 || tasks.at(-1)?.length === MAX_INPUTS) {
      tasks[tasks.length] = [];
      bytes = 0;
    }
    tasks.at(-1)?.push(text);
    bytes += size;
  }
  return tasks;
}
