import { z } from 'zod';

import { SERVER_KINDS } from '#contract/inference/model-kind.ts';

import { ModelChat } from '../chat/model-chat.ts';
import type { HttpClient } from '../http-engine/http-client.ts';
import { ollamaWeights, ollamaModels } from './ollama-models.ts';
import { activeSamplers, renderedChat, shortHash } from './server-settings.ts';
import { continuesMessages, observedImages } from './upstream-abilities.ts';
import { llamaServerKind, vllmKind, withinBatch } from './upstream-kind.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from './upstream-traits.ts';

/** Lists the models of an upstream, and finds out what kind of server it is. */

const QUERY_TIMEOUT_MS = 10_000;

/** llama.cpp's number for the vocabulary of BERT. */
const WORDPIECE = 3;

const Tokens = z.int().positive().optional().catch(undefined);
const Card = z.object({
  id: z.string().min(1).max(200),
  owned_by: z.string().optional().catch(undefined),
  /** When Ollama last changed the model. Other servers give the time of the request. */
  created: z.number().optional().catch(undefined),
  /** The context size in vLLM and SGLang. A LoRA adapter has none, and names its base model as `parent`. */
  max_model_len: Tokens,
  parent: z.string().optional().catch(undefined),
  /** In vLLM, the folder or repository of the weights. In SGLang, only that of an adapter. */
  root: z.string().optional().catch(undefined),
  /** The context size in OpenRouter and in Groq. */
  context_length: Tokens,
  context_window: Tokens,
  /** Another grid lists this field and the next. */
  input_modalities: z.array(z.string()).optional().catch(undefined),
  kind: z.enum(SERVER_KINDS).optional().catch(undefined),
  /** The context size of each slot in llama-server. */
  meta: z
    .object({ n_ctx: Tokens, n_vocab: Tokens, n_params: Tokens, size: Tokens, vocab_type: z.unknown().optional() })
    .optional()
    .catch(undefined),
  /** llama-server's router lists this field and the next. The content of `status` changes with each load, and is dropped. */
  status: z.object({}).optional().catch(undefined),
  architecture: z
    .object({ input_modalities: z.array(z.string()) })
    .optional()
    .catch(undefined),
});
type Card = z.infer<typeof Card>;
export const ModelList = z.object({ data: z.array(Card).max(10_000) });

const Props = z.object({
  default_generation_settings: z.object({ n_ctx: Tokens }).optional(),
  total_slots: z.int().min(1).max(4096).optional().catch(undefined),
  chat_template: z.string().optional().catch(undefined),
  bos_token: z.string().catch(''),
  eos_token: z.string().catch(''),
  modalities: z.object({ vision: z.boolean() }).optional(),
});

/** llama-server's `/props`, or SGLang's `/model_info`. */
const Loaded = z.object({
  model_path: z.string().optional().catch(undefined),
  weight_version: z.string().optional().catch(undefined),
  chat_template: z.string().optional().catch(undefined),
  default_generation_settings: z
    .object({ params: z.record(z.string(), z.unknown()) })
    .optional()
    .catch(undefined),
  preferred_sampling_params: z.unknown().optional(),
});

const Adapters = z.array(z.object({ path: z.string(), scale: z.number() }));

export interface ListedModel extends UpstreamTraits {
  readonly id: string;
}

const weightsOf = (meta: Card['meta']): string | undefined => (meta?.size === undefined ? undefined : `${meta.n_params}/${meta.size}`);

function chatOf(props: z.infer<typeof Props> | null): ModelChat | null {
  const { chat_template: source = '', bos_token: bos = '', eos_token: eos = '' } = props ?? {};
  return ModelChat.of(source, { controlNames: [], bos, eos, isSpaced: false });
}

/** The template of a model behind llama-server's router, which loads the model for that. @throws ServedError */
export async function routedTemplate(root: HttpClient, model: string, signal: AbortSignal): Promise<UpstreamTraits['template']> {
  return chatOf(await root.get(`/props?model=${encodeURIComponent(model)}`, Props, signal))?.traits;
}

async function llamaServerModels(root: HttpClient, cards: readonly Card[]): Promise<ListedModel[]> {
  // Older releases of llama-server report the context only here. A proxy may not pass this path on.
  const props = await root.get('/props', Props, AbortSignal.timeout(QUERY_TIMEOUT_MS)).catch(() => null);
  const chat = chatOf(props);
  const template = chat?.traits;
  const { efforts = [] } = template ?? {};
  const isRouted = cards[0]?.status !== undefined;
  // A server with several models would load each one that is asked, and a router refuses requests that name none.
  const observed = cards.length === 1 && !isRouted && (await llamaServerKind(root, AbortSignal.timeout(QUERY_TIMEOUT_MS)));
  const contextOf = ({ meta }: Card): number | undefined => meta?.n_ctx ?? props?.default_generation_settings?.n_ctx;
  const whole = observed && observed.modelKind !== 'chat' ? cards.map(contextOf)[0] : undefined;
  const inputLimit = whole && (await withinBatch(root, whole, AbortSignal.timeout(QUERY_TIMEOUT_MS)));
  const continues = observed && chat && (await continuesMessages(root, chat, AbortSignal.timeout(QUERY_TIMEOUT_MS)));
  return cards.map((card) => ({
    ...UNKNOWN_TRAITS,
    id: card.id,
    kind: 'llama-server',
    template,
    ...(isRouted && { isRouted }),
    ...observed,
    ...(efforts.length > 0 && { efforts }),
    contextSize: contextOf(card),
    ...(inputLimit !== whole && { inputLimit }),
    sequences: props?.total_slots,
    takesImages: card.architecture?.input_modalities.includes('image') ?? props?.modalities?.vision,
    ...(continues && { continuesMessages: true }),
    vocabularySize: card.meta?.n_vocab,
    weights: weightsOf(card.meta),
    // The router does not reveal the vocabulary.
    ...((card.meta?.vocab_type ?? WORDPIECE) === WORDPIECE && { mayLoseTokenTypes: true }),
  }));
}

/** @param http for the server's `/v1` @throws ServedError if the server does not list its models */
export async function modelCards(http: HttpClient): Promise<Card[]> {
  return (await http.get('/models', ModelList, AbortSignal.timeout(QUERY_TIMEOUT_MS))).data;
}

const routeQuery = (model: string, isRouted = false): string => (isRouted ? `?model=${encodeURIComponent(model)}&autoload=false` : '');

export interface ShownWeights {
  /** Their digest or size. */
  readonly weights?: string | undefined;
  /** From where the server has loaded them: the model, then its version or adapters. */
  readonly paths?: readonly string[] | undefined;
  /** Only for a model that writes text: the hashes of its chat template and of a prompt, and the server's own sampling. */
  readonly template?: string | undefined;
  readonly prompt?: string | undefined;
  readonly sampling?: string | undefined;
}

/** What the server shows now of a model's weights and settings. A field is undefined if it does not answer. */
export async function shownWeights(
  { http, root, model = '' }: { readonly http: HttpClient; readonly root: HttpClient; readonly model: string | undefined },
  { kind, isRouted, weights }: UpstreamTraits,
  writesText: boolean,
): Promise<ShownWeights> {
  if (weights === undefined && (kind === 'ollama' || kind === 'other')) return {};
  const signal = AbortSignal.timeout(QUERY_TIMEOUT_MS);
  if (kind === 'ollama') return { weights: await ollamaWeights(root, model, signal).catch(() => undefined) };
  const loadedAt = (route: string) => root.get(route, Loaded, signal).catch(() => undefined);
  async function loaded(): Promise<z.infer<typeof Loaded> | undefined> {
    if (kind === 'sglang') return (await loadedAt('/model_info')) ?? loadedAt('/get_model_info');
    return kind === 'llama-server' ? loadedAt(`/props${routeQuery(model, isRouted)}`) : undefined;
  }
  const [list, info, prompt] = await Promise.all([
    http.get('/models', ModelList, signal).catch(() => undefined),
    loaded(),
    writesText && kind !== 'other' ? renderedChat({ root, model, query: routeQuery(model, isRouted) }, kind, signal) : undefined,
  ]);
  const { chat_template: template, default_generation_settings: defaults, preferred_sampling_params: preferred } = info ?? {};
  const sampling = defaults ? activeSamplers(defaults.params) : JSON.stringify(preferred);
  const settings = writesText ? { template: shortHash(template), prompt: shortHash(prompt), sampling: sampling?.slice(0, 500) } : {};
  const card = list?.data.find(({ id }) => id === model);
  if (card === undefined) return settings;
  const base = kind === 'vllm' ? list?.data.find(({ id }) => id === (card.parent ?? model))?.root : info?.model_path;
  const additions = [info?.weight_version, card.parent && card.root].flatMap((part) => (part && part !== 'default' ? part : []));
  return { ...settings, weights: weightsOf(card.meta), paths: base ? [base, ...additions] : undefined };
}

/** The adapters that llama-server applies. Undefined if it does not say. The request waits for the server's current decoding step. */
export async function appliedAdapters(root: HttpClient, model: string, { isRouted }: UpstreamTraits): Promise<string[] | undefined> {
  const route = `/lora-adapters${routeQuery(model, isRouted)}`;
  const adapters = await root.get(route, Adapters, AbortSignal.timeout(QUERY_TIMEOUT_MS)).catch(() => undefined);
  return adapters?.flatMap(({ path, scale }) => (scale === 0 ? [] : `${path}:${scale}`));
}

/** Asks the server about its listed models. Ollama may load some of them for that. */
export async function describeCards(root: HttpClient, cards: readonly Card[]): Promise<ListedModel[]> {
  const owner = cards[0]?.owned_by;
  if (owner === 'llamacpp') return llamaServerModels(root, cards);
  const contexts = new Map(cards.map((card) => [card.id, card.max_model_len ?? card.context_length ?? card.context_window]));
  // Ollama's list reports no context.
  const ollama = [...contexts.values()].every((context) => context === undefined) ? await ollamaModels(root) : null;
  const observed = owner === 'vllm' && (await vllmKind(root, AbortSignal.timeout(QUERY_TIMEOUT_MS)));
  const serverKind = owner === 'vllm' || owner === 'sglang' ? owner : 'other';
  // Behind a router, the answer for one model says nothing of the others.
  const hasOneBase = new Set(cards.map(({ id, parent }) => parent ?? id)).size <= 1;
  const images = hasOneBase ? await observedImages(root, serverKind, cards[0]?.id, AbortSignal.timeout(QUERY_TIMEOUT_MS)) : undefined;
  return cards.map(({ id, parent = id, kind, architecture, input_modalities: listed, meta }) => ({
    ...UNKNOWN_TRAITS,
    id,
    ...(meta && { weights: weightsOf(meta) }),
    ...(kind && { modelKind: kind }),
    ...observed,
    kind: serverKind,
    // Another grid also omits images that it passes on unverified.
    takesImages: architecture?.input_modalities.includes('image') ?? (listed?.includes('image') || images),
    contextSize: contexts.get(id) ?? contexts.get(parent),
    ...ollama?.get(id),
  }));
}
