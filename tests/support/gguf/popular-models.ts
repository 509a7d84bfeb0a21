import { chatTemplates } from '../llama-source.ts';
import type { GgufContent, GgufValue } from './gguf-writer.ts';
import {
  attention,
  deepSeek,
  EXPERTS,
  experts,
  HEAD,
  HEADS,
  MOE,
  norms,
  randomModel,
  SPLIT_MODELS,
  type SplitModel,
  WIDTH,
} from './split-models.ts';
import { tinyVocabulary } from './tiny-vocabulary.ts';

/** Much-used open models in their shapes, with random weights and the chat templates that llama.cpp ships. */

type Tensors = ReturnType<SplitModel['layer']>;

const { gemma3, gemma4, llama, qwen2, qwen3, qwen35, qwen35moe, qwen3moe, qwen3vl } = SPLIT_MODELS;
const { tokens } = tinyVocabulary();

function changed(base: SplitModel, keys: SplitModel['keys'], layer: Tensors = {}, shared: Tensors = {}): SplitModel {
  return {
    ...base,
    keys: { ...base.keys, ...keys },
    layer: (at) => ({ ...base.layer(at), ...layer }),
    shared: { ...base.shared, ...shared },
  };
}

function model(architecture: string, shape: SplitModel, template?: string, entries: Record<string, GgufValue> = {}): GgufContent {
  const { metadata, tensors } = randomModel(architecture, { layers: 4, ...shape });
  const all = new Map([...metadata, ...Object.entries(entries)]);
  if (template !== undefined) all.set('tokenizer.chat_template', { type: 'string', value: chatTemplates().get(template) ?? '' });
  return { metadata: [...all], tensors };
}

function without(content: GgufContent, names: RegExp): GgufContent {
  return { ...content, tensors: content.tensors.filter(({ name }) => !names.test(name)) };
}

/** The merges make "abc" a + bc. A llama-server that goes by the scores finds ab + c. */
function gemma(shape: SplitModel): GgufContent {
  return model('gemma4', shape, 'google-gemma-4-31B-it', {
    'tokenizer.ggml.model': { type: 'string', value: 'gemma4' },
    'tokenizer.ggml.tokens': { type: 'array', of: 'string', values: [...tokens.slice(0, -3), '\n', 'ab', 'bc'] },
    'tokenizer.ggml.merges': { type: 'array', of: 'string', values: ['b c', 'a b'] },
    'tokenizer.ggml.add_space_prefix': { type: 'bool', value: false },
  });
}

function withPredictionLayer(base: SplitModel): SplitModel {
  const last = { ...base.layer(3), 'nextn.eh_proj': [2 * WIDTH, WIDTH], ...norms('nextn.enorm', 'nextn.hnorm', 'nextn.shared_head_norm') };
  return { layers: 5, keys: { ...base.keys, nextn_predict_layers: 1 }, layer: (at) => (at < 4 ? base.layer(at) : last) };
}

const GEMMA_MOE = changed(gemma4, MOE, {
  ...experts(),
  ...norms('ffn_gate_inp.scale', 'pre_ffw_norm_2', 'post_ffw_norm_1', 'post_ffw_norm_2'),
});
const GEMMA_EDGE = changed(
  gemma4,
  { 'attention.shared_kv_layers': 6, embedding_length_per_layer_input: 8 },
  { inp_gate: [WIDTH, 8], proj: [8, WIDTH], post_norm: [WIDTH] },
  { per_layer_token_embd: [8 * 18, tokens.length], per_layer_model_proj: [WIDTH, 8 * 18], per_layer_proj_norm: [8] },
);
const MUSE = changed(gemma3, { logit_scale: { f32: 1 } }, { attn_gate: [WIDTH, WIDTH] }, { output: [WIDTH, tokens.length] });
const EMBEDDING_GEMMA = changed(
  gemma3,
  { pooling_type: 1, dense_2_feat_in: WIDTH, dense_2_feat_out: 128, dense_3_feat_in: 128, dense_3_feat_out: WIDTH },
  {},
  { dense_2: [WIDTH, 128], dense_3: [128, WIDTH] },
);
const NOMIC = changed(
  llama,
  { pooling_type: 1, 'attention.layer_norm_epsilon': { f32: 1e-5 } },
  norms('attn_output_norm', 'attn_output_norm.bias', 'layer_output_norm', 'layer_output_norm.bias'),
  { token_types: [WIDTH, 2], ...norms('token_embd_norm', 'token_embd_norm.bias') },
);
const NOMIC_ENTRIES: Record<string, GgufValue> = {
  'tokenizer.ggml.token_type_count': { type: 'u32', value: 2 },
  'nomic-bert.attention.causal': { type: 'bool', value: false },
};

/** A recurrent layer, and one with sparse latent attention, between hyper-connections. */
function glm5(): SplitModel {
  const latent = deepSeek(2, 1);
  const each = (parts: string[], of: (part: string) => Tensors): Tensors => Object.assign({}, ...parts.map(of)) as Tensors;
  const links = each(['hc_attn', 'hc_ffn'], (part) => ({
    [`${part}_fn`]: [4 * WIDTH, 24],
    [`${part}_base`]: [24],
    [`${part}_scale`]: [3],
  }));
  const recurrent = {
    ...llama.layer(0), ...attention(1, HEAD, HEADS), ssm_beta: [WIDTH, HEADS], ssm_a: [HEADS], 'ssm_dt.bias': [WIDTH], ssm_norm: [HEAD],
    ...each(['q', 'k', 'v'], (part) => ({ [`ssm_conv1d_${part}`]: [4, 1, WIDTH] })),
    ...each(['f', 'g'], (part) => ({ [`ssm_${part}_a`]: [WIDTH, HEAD], [`ssm_${part}_b`]: [HEAD, WIDTH] })),
  }; // prettier-ignore
  const sparse = {
    ...latent.layer(1), attn_q_b: [32, WIDTH], attn_kv_a_mqa: [WIDTH, 64], 'exp_probs_b.bias': [EXPERTS],
    'indexer.k_norm': [64], 'indexer.k_norm.bias': [64], 'indexer.proj': [WIDTH, 1], 'indexer.attn_k': [WIDTH, 64],
    'indexer.attn_q_b': [32, 64], indexer_compressor_gate: [WIDTH, 64], indexer_compressor_ape: [64, 4],
  }; // prettier-ignore
  const keys = {
    ...latent.keys, 'attention.head_count_kv': [0, 1], 'rope.dimension_count': 0, 'attention.key_length': 64, 'attention.key_length_mla': HEAD,
    'ssm.conv_kernel': 4, 'kda.head_dim': HEAD, 'kda.gate_lower_bound': { f32: -5 }, 'attention.layer_norm_epsilon': { f32: 1e-5 },
    'attention.indexer.head_count': 1, 'attention.indexer.key_length': 64, 'attention.indexer.top_k': 16, 'attention.indexer.kpool': 4,
    'hyper_connection.count': 4, 'hyper_connection.sinkhorn_iterations': 2, 'hyper_connection.epsilon': { f32: 1e-6 },
  }; // prettier-ignore
  return { layers: 2, keys, layer: (at) => ({ ...links, ...(at === 0 ? recurrent : sparse) }) };
}

export interface PopularModel {
  readonly content: () => GgufContent;
  /** For a vision model: whether a llama-server from conda-forge can run it. */
  readonly images?: boolean;
  /** Its template has no tools. */
  readonly hasGenericCalls?: true;
}

/** Those that are written as a Llama have only their template. */
export const POPULAR_MODELS: Readonly<Record<string, PopularModel>> = {
  'Gemma 4 31B and 12B': { content: () => gemma(gemma4), images: true },
  'Gemma 4 26B-A4B': { content: () => gemma(GEMMA_MOE), images: true },
  'Gemma 4 E2B and E4B': { content: () => without(gemma(GEMMA_EDGE), /blk\.1[2-7]\.attn_[kv]/), images: true },
  'Qwen3.5 to Qwen3.8-27B': { content: () => model('qwen35', withPredictionLayer(qwen35), 'Qwen3.5-4B'), images: true },
  'Qwen3.6-35B-A3B': { content: () => model('qwen35moe', qwen35moe, 'Qwen3.5-4B'), images: true },
  'Muse Glimmer': { content: () => model('muse-glimmer', MUSE, 'muse-glimmer'), images: false },
  'Qwen3-VL': { content: () => model('qwen3vl', changed(qwen3vl, { n_deepstack_layers: 0 }), 'Qwen-Qwen3-0.6B'), images: true },
  'Gemma 3': { content: () => model('gemma3', gemma3, 'google-gemma-2-2b-it'), images: true, hasGenericCalls: true },
  'MiniMax M3': { content: () => model('llama', llama, 'MiniMax-M3') },
  'DeepSeek V4 Flash': { content: () => model('llama', llama, 'deepseek-ai-DeepSeek-V4-Flash-0731') },
  'gpt-oss': { content: () => model('gpt-oss', SPLIT_MODELS['gpt-oss'], 'openai-gpt-oss-120b') },
  Qwen3: { content: () => model('qwen3', qwen3, 'Qwen-Qwen3-0.6B') },
  'Qwen3-Coder': { content: () => model('qwen3moe', qwen3moe, 'Qwen3-Coder') },
  'Qwen2.5': { content: () => model('qwen2', qwen2, 'Qwen-Qwen2.5-7B-Instruct') },
  'Llama 3': { content: () => model('llama', llama, 'meta-llama-Llama-3.1-8B-Instruct') },
  'DeepSeek R1 distillations': { content: () => model('qwen2', qwen2, 'deepseek-ai-DeepSeek-R1-Distill-Qwen-32B') },
  'GLM-4.7-Flash': { content: () => model('deepseek2', deepSeek(4, 1), 'GLM-4.7-Flash') },
  'GLM-5.3-Flash': { content: () => model('glm5-next', glm5(), 'GLM-4.7-Flash') },
  'Nemotron 3 Nano': { content: () => model('llama', llama, 'NVIDIA-Nemotron-3-Nano-30B-A3B-BF16') },
};

export const POPULAR_EMBEDDERS: Readonly<Record<string, () => GgufContent>> = {
  'Qwen3-Embedding': () => model('qwen3', changed(qwen3, { pooling_type: 3 })),
  'nomic-embed-text': () => without(model('nomic-bert', NOMIC, undefined, NOMIC_ENTRIES), /^output|^rope|\.(?:attn|ffn)_norm/),
  EmbeddingGemma: () => model('gemma-embedding', EMBEDDING_GEMMA),
};

/** Ollama's own files of Qwen 3.5 have three rope sections, and llama.cpp requires four. */
export function ollamaQwen(): GgufContent {
  return model('qwen35', changed(qwen35, { 'rope.dimension_sections': [6, 5, 5] }));
}
