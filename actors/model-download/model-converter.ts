import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { PullEngine } from '#contract/inference/models.ts';
import type { Quantization } from '#contract/inference/quantization.ts';

export interface Conversion {
  /** A safetensors folder, or a GGUF file to quantize. It is only read. */
  readonly source: string;
  /** Left out: the weights keep their type. */
  readonly quantize: Quantization | undefined;
  /** With `onnx`, the result holds the folder's ONNX graph instead of its safetensors. */
  readonly engine?: PullEngine | undefined;
  /** An existing folder for intermediate files and the result. The caller removes it. */
  readonly workFolder: string;
  /** `convert` makes the projector of a vision model instead of the model. */
  readonly asProjector?: boolean;
}

export interface ConversionEvents {
  readonly signal: AbortSignal;
  /** Called with each step as it starts, such as "quantizing to Q8_0". */
  readonly onStep: (step: string) => void;
}

export interface ConversionPlan {
  /** The header that the result would have. */
  readonly header: GgufHeader;
  /** The most disk space that the intermediate files, the result and one copy of it take at once. */
  readonly workBytes: number;
  /** For a vision model: the estimated size of its projector. */
  readonly projector?: { readonly size: number } | undefined;
}

/**
 * Makes GGUF files. It needs the agent's sandbox and engine, so the CLI provides it (`bin/conversion/`). Both methods throw a GridError:
 * BAD_MODEL for a model that cannot work, and BAD_CONFIGURATION or MODEL_FAILED when this machine cannot convert it.
 */
export interface ModelConverter {
  /** Plans the conversion. Only the headers of the weight files are read, so the rest of those files may be zeros. */
  inspect(conversion: Conversion, events: ConversionEvents): Promise<ConversionPlan>;
  /** Returns the path of the result. */
  convert(conversion: Conversion, events: ConversionEvents): Promise<string>;
}
