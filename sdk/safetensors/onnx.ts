import path from 'node:path';

import { z } from 'zod';

import { ENCODER_KEYS } from '#contract/gguf/gguf-encoder.ts';
import { ONNX, ONNX_FILES, ONNX_POOLING } from '#contract/gguf/gguf-onnx.ts';
import { type ByteFile, encodeEntry, type MetadataValue, type TensorToWrite, writeGguf } from '#contract/gguf/gguf-writer.ts';
import type { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';

import { POOLING, readSentenceConfig } from './encoder-config.ts';
import { readJson, sizeOf, unsupported } from './model-folder.ts';

/** The number of ggml's tensor type I8, with which a file is stored as a tensor of bytes. */
const GGML_BYTES = 24;
const CONFIG = 'config.json';
const Config = z.looseObject({ architectures: z.array(z.string()).nullish() });
const Tokenizer = z.object({ normalizer: z.object({ lowercase: z.boolean().optional() }).nullish() });
const TokenizerConfig = z.object({ do_lower_case: z.boolean().nullish() });

export function notForOnnx(why: string): GridError {
  return unsupported('engine', why, 'pull the model’s safetensors or GGUF file with --engine llama.cpp');
}

/**
 * The ONNX graph and the tokenizer of a model folder as one file, with the settings of Sentence Transformers. The graph is not examined.
 *
 * @throws GridError BAD_MODEL
 */
export async function packOnnx(folder: string): Promise<ByteFile> {
  const tensors = [await tensorOf(folder, ONNX_FILES.graph), await tensorOf(folder, ONNX_FILES.tokenizer)];
  const config = (await readJson(folder, CONFIG, Config)) ?? {};
  const { pooling, normalize, lowercase, maxLength, hasMoreModules } = await readSentenceConfig(folder);
  const architecture = config.architectures?.[0] ?? '';
  if (pooling === POOLING.lasttoken || !/(?:(?<!LMHead)Model|MaskedLM|SequenceClassification)$/.test(architecture))
    throw notForOnnx('the model is not an encoder');
  if (hasMoreModules) throw notForOnnx('the model has modules that are not part of its ONNX graph');
  await checkTokenizer(folder);
  /** Model families have their own names for a size. */
  function size(...names: string[]): { u32: number } {
    const found = z
      .uint32()
      .min(1)
      .safeParse(config[names.find((name) => name in config) ?? '']);
    if (!found.success) throw notForOnnx(`${CONFIG} has no valid ${names[0]}`);
    return { u32: found.data };
  }
  const isReranker = architecture.endsWith('SequenceClassification');
  const metadata: Record<string, MetadataValue> = {
    'general.architecture': ONNX,
    [`${ONNX}.context_length`]: { u32: Math.min(size('max_position_embeddings', 'n_positions').u32, maxLength ?? Infinity) },
    [`${ONNX}.vocab_size`]: size('vocab_size'),
    [`${ONNX}.embedding_length`]: size('hidden_size', 'dim', 'n_embd'),
    [`${ONNX}.block_count`]: size('num_hidden_layers', 'n_layers', 'n_layer'),
    [`${ONNX}.attention.head_count`]: size('num_attention_heads', 'n_heads', 'n_head'),
    [`${ONNX}.attention.causal`]: false,
    // Sentence Transformers gives a model without modules mean pooling.
    [`${ONNX}.pooling_type`]: { u32: isReranker ? ONNX_POOLING.rank : (pooling ?? ONNX_POOLING.mean) },
    // An export without modules does not say whether its original normalizes, like a GGUF file from another source.
    [ENCODER_KEYS.normalize]: normalize || (!isReranker && !(await sizeOf(folder, 'modules.json'))),
    [ENCODER_KEYS.trim]: !isReranker,
    [ENCODER_KEYS.lowercase]: lowercase && !isReranker,
  };
  return writeGguf({ metadata: Object.entries(metadata).map(([key, value]) => encodeEntry(key, value)), tensors });
}

async function tensorOf(folder: string, name: string): Promise<TensorToWrite> {
  const size = await sizeOf(folder, name);
  if (!size) throw notForOnnx(`the model has no ${name}`);
  return { name, dimensions: [size], type: GGML_BYTES, data: diskFile(path.join(folder, name), size) };
}

/** Transformers would change the tokenizer to agree with its configuration. */
async function checkTokenizer(folder: string): Promise<void> {
  const own = (await readJson(folder, ONNX_FILES.tokenizer, Tokenizer))?.normalizer?.lowercase;
  const configured = (await readJson(folder, 'tokenizer_config.json', TokenizerConfig))?.do_lower_case ?? own;
  if (own !== undefined && own !== configured) throw notForOnnx('tokenizer.json and tokenizer_config.json disagree about lower case');
}
