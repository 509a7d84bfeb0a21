import { createWriteStream } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';

import { checkModel, readHeader } from '#actors/services/models/check-model.ts';
import type { Conversion, ConversionPlan } from '#actors/model-download/model-converter.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { layoutOf } from '#contract/gguf/model-layout.ts';
import { QUANTIZATIONS } from '#contract/inference/quantization.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { convertKnownModel } from '#sdk/safetensors/convert.ts';
import { checkEncoder, completeEncoder } from '#sdk/safetensors/encoder.ts';
import { withSampling } from '#sdk/safetensors/generation-config.ts';
import { unsupported } from '#sdk/safetensors/model-folder.ts';
import { readTensors, VALUE_BYTES } from '#sdk/safetensors/weight-files.ts';

import { openLocalGguf } from './local-gguf.ts';
import { convertedHeader, convertProjector, runLlamaConverter } from './llama-converter.ts';
import { quantizeFile } from './quantize-file.ts';

/** The steps of a conversion: our converter or else llama.cpp's, and then llama.cpp's quantizer. `ModelConverter` describes both functions. */

export type OnStep = (step: string) => void;

/** The engine loads these, but they need a decoding loop that the model pool does not have: diffusion, speech and draft models. */
const UNSERVED = /^(?:dream|llada|llada-moe|rnd1|wavtokenizer-dec|qwen3tts|pockettts|eagle3|dflash|gemma4-assistant)$/;

const VISION_TENSOR = /vision|visual|connector|projector/;

export async function inspectModel(conversion: Conversion, onStep: OnStep): Promise<ConversionPlan> {
  const plan = await inspectText(conversion, onStep);
  const tensors = [...(await readTensors(conversion.source, (name, type) => type in VALUE_BYTES && VISION_TENSOR.test(name))).values()];
  const size = tensors.reduce((sum, { shape }) => sum + shape.reduce((a, b) => a * b, VALUE_BYTES.F16), 0);
  const hasEncoder = tensors.some(({ name }) => /vision|visual/.test(name));
  return hasEncoder ? { ...plan, projector: { size }, workBytes: plan.workBytes + 2 * size } : plan;
}

async function inspectText({ source, quantize, workFolder }: Conversion, onStep: OnStep): Promise<ConversionPlan> {
  let file = await convertKnownModel(source, quantize);
  if (file === null) {
    await checkEncoder(source);
    file = await completeEncoder(await convertedHeader(source, workFolder, onStep), source);
  }
  const header = await withSampling(await checkModel(file), source);
  if (UNSERVED.test(header.architecture))
    throw unsupported('config.json', `the grid cannot serve the architecture ${header.architecture}`, 'choose another model');
  if (quantize === undefined || header.purpose === 'speech') return { header, workBytes: 2 * header.weightBytes };
  const frame = await readHeader(file, readGgufFrame);
  const bytesOf = (dimensions: readonly number[]): number =>
    Math.ceil(dimensions.reduce((a, b) => a * b, QUANTIZATIONS[quantize].bits / 8));
  const tensors = frame.tensors.map((tensor) => (tensor.dimensions.length < 2 ? tensor : { ...tensor, size: bytesOf(tensor.dimensions) }));
  const weightBytes = tensors.reduce((sum, { size }) => sum + size, 0);
  const layout = layoutOf({ ...frame, tensors, weightBytes });
  return { header: { ...header, weightBytes, layout }, workBytes: weightBytes + Math.max(weightBytes, header.weightBytes) };
}

export async function convertModel(conversion: Conversion, onStep: OnStep): Promise<string> {
  const { source, quantize, workFolder } = conversion;
  if (conversion.asProjector === true) return convertProjector(source, workFolder, onStep);
  const whole = (await stat(source)).isDirectory() ? await convertFolder(conversion, onStep) : await joinParts(conversion);
  if (quantize === undefined || (await isConvertedWhisper(whole, source))) return whole;
  const quantized = path.join(workFolder, 'quantized.gguf');
  await quantizeFile(whole, quantized, quantize, onStep);
  if (whole !== source) await rm(whole);
  return quantized;
}

/** Our converter has quantized such a model already. @throws GridError BAD_MODEL if the source is a GGUF file of one */
async function isConvertedWhisper(file: string, source: string): Promise<boolean> {
  if ((await checkModel(await openLocalGguf(file))).purpose !== 'speech') return false;
  if (file !== source) return true;
  throw unsupported('quantize', 'a Whisper model is quantized only from its safetensors', 'pull its repository or its folder');
}

async function convertFolder({ source, quantize, workFolder }: Conversion, onStep: OnStep): Promise<string> {
  const known = await convertKnownModel(source, quantize);
  if (known !== null) {
    onStep('converting the weights');
    return save(known, workFolder);
  }
  const written = await runLlamaConverter(source, workFolder, onStep);
  const converted = diskFile(written, (await stat(written)).size);
  const completed = await completeEncoder(converted, source);
  if (completed === converted) return written;
  const saved = await save(completed, workFolder);
  await rm(written);
  return saved;
}

async function joinParts({ source, workFolder }: Conversion): Promise<string> {
  const file = await openLocalGguf(source);
  await checkModel(file);
  return file.size === (await stat(source)).size ? source : save(file, workFolder);
}

export async function save(file: ByteFile, workFolder: string): Promise<string> {
  const saved = path.join(workFolder, 'model.gguf');
  await pipeline(file.read(0, file.size), createWriteStream(saved));
  return saved;
}
