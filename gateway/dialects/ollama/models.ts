import { ASK, SLOW_ASK } from '#actors/ask-deadlines.ts';
import { knownContext } from '#actors/model-pool/found-models.ts';
import { listsImages } from '#actors/model-pool/image-support.ts';
import type { FoundModel, PoolReport } from '#actors/model-pool/model-pool.protocol.ts';
import { IDLE_MS } from '#actors/model-pool/replicas.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { SamplingDefaults } from '#contract/inference/model-settings.ts';
import { findModel, type InferenceContext, requireModel } from '#gateway/inference/intake.ts';
import { withTag } from '#contract/inference/name-rules.ts';
import { withAliases } from '#gateway/inference/model-names.ts';
import { refuse } from '#gateway/inference/request/bad-request.ts';
import { lenientParser } from '#gateway/inference/request/lenient-parser.ts';

import { ADD_MODEL, notManaged } from './paths.ts';
import { ShowBody } from './schema.ts';

/** `GET /api/tags`, `GET /api/ps`, `POST /api/show` and `POST /api/pull`. Only a model that the grid stores has a header to describe. */

const parseShow = lenientParser(ShowBody);

/** Ollama's CLI shows a time that is more than 20 years away as "Forever". */
const FOREVER_MS = 100 * 365 * 86_400_000;
const OPTION_NAMES: Readonly<Record<keyof SamplingDefaults, string>> = {
  temperature: 'temperature',
  topP: 'top_p',
  topK: 'top_k',
  minP: 'min_p',
  frequencyPenalty: 'frequency_penalty',
  presencePenalty: 'presence_penalty',
  repetitionPenalty: 'repeat_penalty',
};

interface Listed {
  readonly name: string;
  readonly found: FoundModel;
  readonly header: GgufHeader | undefined;
  readonly replicas: PoolReport['replicas'];
}

async function listed({ args: { models } }: InferenceContext, by: Principal): Promise<Listed[]> {
  const [names, all] = await Promise.all([models.names(undefined, ASK), models.list(undefined, SLOW_ASK)]);
  const reports = new Map(all.map((report) => [report.model.name, report]));
  const named = new Map(withAliases(names, by));
  return Array.from(named, ([name, found]) => {
    const report = reports.get(found.model.name);
    // If the name with the tag is another model's, only the name without it reaches this one.
    return {
      name: named.has(withTag(name)) ? name : withTag(name),
      found,
      header: report?.stored?.header,
      replicas: report?.replicas ?? [],
    };
  });
}

/** Applications offer every listed model for a chat, so the lists leave out those that no route of Ollama can call. */
const isCallable = ({ found, header }: Listed): boolean => capabilitiesOf(found, header).length > 0;

/** The newest first. */
export async function tagList(context: InferenceContext, by: Principal): Promise<object> {
  const models = (await listed(context, by))
    .filter(isCallable)
    .toSorted((a, b) => b.found.createdAt - a.found.createdAt)
    .map(({ name, found, header }) => ({
      name,
      model: name,
      modified_at: new Date(found.createdAt).toISOString(),
      size: found.model.size,
      digest: found.model.sha256,
      details: { ...detailsOf(header), context_length: knownContext(found), embedding_length: header?.layout?.width },
      capabilities: capabilitiesOf(found, header),
    }));
  return { models };
}

/** The models with a ready replica, with the memory of all their replicas. Clients look for the name that they use, so aliases are listed too. */
export async function loadedList(context: InferenceContext, by: Principal): Promise<object> {
  const now = context.args.host.clock.wall();
  const models = (await listed(context, by)).filter(isCallable).flatMap(({ name, found, header, replicas }) => {
    const ready = replicas.filter(({ state }) => state === 'ready');
    if (ready.length === 0) return [];
    return {
      name,
      model: name,
      size: ready.reduce((sum, { memoryBytes, cpuBytes = 0 }) => sum + memoryBytes + cpuBytes, 0),
      digest: found.model.sha256,
      details: detailsOf(header),
      // The latest time, if no further request comes.
      expires_at: new Date(now + (found.settings.keepLoaded ? FOREVER_MS : IDLE_MS)).toISOString(),
      size_vram: ready.reduce((sum, { memoryBytes, engine }) => sum + (engine === null ? 0 : memoryBytes), 0),
      context_length: knownContext(found),
    };
  });
  return { models };
}

/** @throws GridError BAD_REQUEST or NOT_FOUND */
export async function modelDescription(context: InferenceContext, by: Principal, body: unknown): Promise<object> {
  const { model, name } = parseShow(body).data;
  const found = await requireModel(context, by, model || name || refuse('model', 'expected the name of a model'));
  const contextSize = knownContext(found);
  const header = (await listed(context, by)).find((each) => each.found.model.name === found.model.name)?.header;
  const architecture = header?.architecture ?? 'unknown';
  const defaults = Object.entries(found.settings?.sampling ?? {}).map(([key, value]) => [
    OPTION_NAMES[key as keyof SamplingDefaults],
    value,
  ]);
  return {
    parameters: [...(contextSize === undefined ? [] : [['num_ctx', contextSize]]), ...defaults].map((pair) => pair.join(' ')).join('\n'),
    system: found.settings?.system,
    // Clients such as LiteLLM search Ollama's Go template for its variables. The model's Jinja template may lack tools that work here.
    template: capabilitiesOf(found, header).includes('tools') ? '{{ .System }}{{ .Tools }}{{ .Messages }}' : '{{ .Prompt }}',
    details: detailsOf(header),
    model_info: {
      'general.architecture': architecture,
      'general.parameter_count': header?.summary?.parameters,
      // Clients size their prompts by it, so it is the context that the grid serves, not the trained one.
      [`${architecture}.context_length`]: contextSize,
      [`${architecture}.block_count`]: header?.attention?.layers,
      [`${architecture}.embedding_length`]: header?.layout?.width,
    },
    capabilities: capabilitiesOf(found, header),
    modified_at: new Date(found.createdAt).toISOString(),
  };
}

/** A pull of a model that the key may call has nothing to do. @throws GridError BAD_REQUEST for any other model */
export async function pullStatus(context: InferenceContext, by: Principal, body: unknown): Promise<object> {
  const { model, name } = parseShow(body).data;
  if ((await findModel(context, by, model || name || '')) === null) throw notManaged(ADD_MODEL);
  return { status: 'success' };
}

function detailsOf(header: GgufHeader | undefined): object {
  return {
    parent_model: '',
    format: header === undefined ? '' : 'gguf',
    family: header?.architecture ?? '',
    families: header === undefined ? [] : [header.architecture],
    parameter_size: header?.summary === undefined ? '' : parameterSize(header.summary.parameters),
    quantization_level: header?.summary?.fileType ?? 'unknown',
  };
}

/** As Ollama writes it: `134.52M`, `8.0B`. */
function parameterSize(count: number): string {
  if (count >= 1e9) return `${(count / 1e9).toFixed(1)}B`;
  return count >= 1e6 ? `${(count / 1e6).toFixed(2)}M` : `${Math.round(count / 1e3)}K`;
}

/** Every chat model has `tools`, because the grid describes them in the prompt if the template cannot. */
function capabilitiesOf({ kind = 'chat', ...found }: FoundModel, header: GgufHeader | undefined): string[] {
  if (kind === 'embeddings') return ['embedding'];
  if (kind !== 'chat') return kind === 'text' ? ['completion'] : [];
  return [
    'completion',
    'tools',
    ...(header?.summary?.hasReasoning === true ? ['thinking'] : []),
    ...(listsImages(found) ? ['vision'] : []),
  ];
}
