import { isEngineInstalled } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { libraryFolder } from '#agent/inference/stages/stage-program.ts';
import { type Quantization, QUANTIZATIONS } from '#contract/inference/quantization.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/** The quantizer's default is 8 GiB. */
const BUFFER_BYTES = 512 * MIB;

/**
 * Runs llama.cpp's quantizer, which is part of the engine's library. It blocks the thread.
 *
 * @throws GridError BAD_MODEL; MODEL_FAILED if the engine cannot be installed or the result cannot be written
 */
export async function quantizeFile(from: string, to: string, type: Quantization, onStep: (step: string) => void): Promise<void> {
  if (!isEngineInstalled('cpu')) onStep('installing the inference engine (once)');
  await installEngine('cpu');
  onStep(`quantizing to ${type}`);
  const { CALLBACKS, koffi, openLibllama } = await import('#agent/inference/stages/child/libllama.ts');
  const lib = openLibllama(libraryFolder());
  let said = '';
  lib.setLogger(
    koffi.register((_level: number, text: string) => void (said = text), CALLBACKS.log),
    null,
  );
  const params = { ...lib.quantizeDefaults(), ftype: QUANTIZATIONS[type].fileType, max_buf_size: BUFFER_BYTES };
  if (lib.quantize(from, to, params) === 0) return;
  const reason = said.replace(/^.*failed to quantize: /, '').trim();
  if (/iostream|basic_ios/.test(reason))
    throw new GridError('MODEL_FAILED', `the quantizer could not write ${to}`, { fix: 'free some space on that disk' });
  throw new GridError('BAD_MODEL', `the model cannot be quantized to ${type}: ${reason}`, {
    path: 'quantize',
    fix: 'start from weights in F32, F16 or BF16, or pull the model without --quantize',
  });
}
