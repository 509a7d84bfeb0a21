import path from 'node:path';

import { z } from 'zod';

import { damaged, readJson, sizeOf, unsupported } from './model-folder.ts';

/** Reads how Sentence Transformers runs a model folder, and refuses what the engine cannot reproduce. */

/** llama.cpp's numbers for the pooling modes that it has. */
export const POOLING = { mean: 1, cls: 2, lasttoken: 3 } as const;

export interface EncoderConfig {
  /** The values of `POOLING`. Null if the folder has no Pooling module. */
  readonly pooling: number | null;
  readonly normalize: boolean;
  readonly lowercase: boolean;
  /** Whether it has modules besides the transformer, the pooling and the normalization. */
  readonly hasMoreModules: boolean;
  /** The most tokens of one input, if the folder states it. */
  readonly maxLength: number | null;
}

const CONFIG = 'config.json';
const MODULES = 'modules.json';
const USE_UPSTREAM = 'serve it with another server, and offer that with `corpgrid agent --upstream URL`';
const ModelConfig = z.object({
  architectures: z.array(z.string()).nullish(),
  model_type: z.string().nullish(),
  id2label: z.record(z.string(), z.unknown()).nullish(),
  num_labels: z.int().nullish(),
  hidden_act: z.unknown().optional(),
  position_embedding_type: z.string().nullish(),
  classifier_pooling: z.string().nullish(),
});
const Modules = z.array(z.object({ type: z.string(), path: z.string().regex(/^(?!\.)[\w.-]*$/, 'must be the name of a subfolder') }));
const Pooling = z.looseObject({ pooling_mode: z.union([z.string(), z.array(z.string())]).nullish() });
const LinearDense = z.object({ bias: z.literal(false), activation_function: z.string().endsWith('.Identity') });
const SentenceConfig = z.object({ max_seq_length: z.int().positive().nullish(), do_lower_case: z.boolean().nullish() });
/** Transformers writes 1e30 for no limit. */
const TokenizerConfig = z.object({ model_max_length: z.number().positive().nullish() });

/** `LogitScore` reads a reranker's score from the logits of a causal model, which llama.cpp's converter turns into a head. */
const KNOWN_MODULES: ReadonlySet<string> = new Set(['Transformer', 'Pooling', 'Normalize', 'LogitScore']);
/** The model types that run on llama.cpp's BERT, which has only GELU and absolute positions. */
const BERTS: ReadonlySet<unknown> = new Set(['bert', 'roberta', 'xlm-roberta', 'camembert']);

/** Needs only the folder's JSON files. @throws GridError BAD_MODEL */
export async function readEncoderConfig(folder: string): Promise<EncoderConfig> {
  checkModelConfig((await readJson(folder, CONFIG, ModelConfig)) ?? {});
  return readSentenceConfig(folder);
}

/** Reads the settings that apply to both llama.cpp and ONNX Runtime. @throws GridError BAD_MODEL */
export async function readSentenceConfig(folder: string): Promise<EncoderConfig> {
  const listed = (await readJson(folder, MODULES, Modules)) ?? [];
  const modules = new Map(listed.map((module) => [module.type.split('.').at(-1) ?? '', module.path]));
  for (const [type, subfolder] of modules) {
    const isKnown = KNOWN_MODULES.has(type) || (type === 'Dense' && (await isEmbeddingGemma(folder, listed)));
    // A GGUF file of the model would lack the module too.
    if (!isKnown) throw unsupported(MODULES, `the model has a ${type} module, which the engine would leave out`, USE_UPSTREAM);
    if (type === 'Transformer' && subfolder !== '') throw unsupported(MODULES, `the weights are in the subfolder ${subfolder}`);
  }
  const pooling = modules.get('Pooling');
  const sentence = await readJson(folder, 'sentence_bert_config.json', SentenceConfig);
  const tokenizer = await readJson(folder, 'tokenizer_config.json', TokenizerConfig);
  return {
    pooling: pooling === undefined ? null : await readPooling(folder, path.posix.join(pooling, CONFIG)),
    normalize: modules.has('Normalize'),
    hasMoreModules: [...modules.keys()].some((type) => !/^(?:Transformer|Pooling|Normalize)$/.test(type)),
    lowercase: sentence?.do_lower_case ?? false,
    maxLength: sentence?.max_seq_length ?? tokenizer?.model_max_length ?? null,
  };
}

/**
 * The config.json that llama.cpp's converter needs instead of the folder's, or null. Multilingual MiniLM and E5 are BERTs with the
 * vocabulary of XLM-RoBERTa, which the converter reads only for that architecture. Without a padding token it leaves the positions as they are.
 */
export async function configForConverter(folder: string): Promise<object | null> {
  const config = await readJson(folder, CONFIG, ModelConfig.loose());
  if (config?.architectures?.[0] !== 'BertModel') return null;
  const tokenizer = await readJson(folder, 'tokenizer.json', z.object({ model: z.object({ type: z.string().optional() }) }));
  return tokenizer?.model.type === 'Unigram' ? { ...config, architectures: ['XLMRobertaModel'], pad_token_id: null } : null;
}

/** The engine has only the two Dense modules of this design, without a bias or an activation. */
async function isEmbeddingGemma(folder: string, modules: z.infer<typeof Modules>): Promise<boolean> {
  const paths = modules.filter(({ type }) => type.endsWith('Dense')).map((module) => module.path);
  const config = await readJson(folder, CONFIG, ModelConfig);
  if (config?.architectures?.[0] !== 'Gemma3TextModel' || paths.join() !== '2_Dense,3_Dense') return false;
  for (const subfolder of paths) {
    if (!LinearDense.safeParse(await readJson(folder, `${subfolder}/${CONFIG}`, z.unknown())).success) return false;
    const weights = `${subfolder}/model.safetensors`;
    if ((await sizeOf(folder, weights)) === null) throw damaged(weights, `the file is missing, although ${MODULES} lists its module`);
  }
  return true;
}

function checkModelConfig(config: z.infer<typeof ModelConfig>): void {
  const { model_type: type, hidden_act: activation, position_embedding_type: positions } = config;
  if (type === 'mpnet') {
    const fix = 'pull a repository or a folder of it that has onnx/model.onnx, with --engine onnx and without --quantize';
    throw unsupported(CONFIG, 'llama.cpp has no MPNet, so the model runs only on ONNX Runtime', fix);
  }
  // Jina's BERT has the same model type, and its own implementation in the engine.
  if (BERTS.has(type) && /^(?:Bert|Roberta|XLMRoberta|Camembert)/.test(config.architectures?.[0] ?? '')) {
    if (typeof activation === 'string' && !activation.startsWith('gelu'))
      throw unsupported(CONFIG, `the model uses the activation ${activation}, and the engine's BERT has only GELU`);
    if (positions?.startsWith('relative') === true)
      throw unsupported(CONFIG, `the model uses ${positions} positions, and the engine's BERT has only absolute ones`);
  }
  if (config.architectures?.[0]?.endsWith('ForSequenceClassification') !== true) return;
  const labels = config.id2label == null ? (config.num_labels ?? 2) : Object.keys(config.id2label).length;
  if (labels !== 1)
    throw unsupported(CONFIG, `the model is a classifier with ${labels} labels; only rerankers, which have one, are served`);
  if (type === 'distilbert') throw unsupported(CONFIG, 'the head of a DistilBERT classifier uses ReLU, and the engine would use tanh');
  if (type === 'modernbert' && config.classifier_pooling !== 'mean')
    throw unsupported(CONFIG, 'the classifier reads the first token, and the engine would average all tokens of a ModernBERT');
}

async function readPooling(folder: string, name: string): Promise<number> {
  const config = await readJson(folder, name, Pooling);
  if (config === null) throw damaged(name, `the file is missing, although ${MODULES} lists its module`);
  const flagged = Object.entries({ pooling_mode_mean_tokens: true, ...config }).flatMap(([key, value]) =>
    value === true && key.startsWith('pooling_mode_') ? [key.replace(/^pooling_mode_|_tokens?$/g, '')] : [],
  );
  // Several modes are concatenated into a longer vector.
  const mode = (config.pooling_mode == null ? flagged : [config.pooling_mode].flat()).join(' and ').toLowerCase();
  if (Object.hasOwn(POOLING, mode)) return POOLING[mode as keyof typeof POOLING];
  throw unsupported(name, `the pooling mode is ${mode === '' ? 'not set' : mode}; the engine has ${Object.keys(POOLING).join(', ')}`);
}
