import { partPathsOf, stemOf } from '#contract/gguf/gguf-split.ts';
import { GridError } from '#runtime/errors.ts';

/** Chooses among the GGUF files of a repository by their names. */

/** A model of a repository. */
interface Candidate {
  /** The path of the file, or of its first part. */
  readonly path: string;
  /** In upper case; null if the name has none. */
  readonly quantization: string | null;
}

/** The default is the first of these that exists: about four bits per weight, as in llama.cpp and Ollama, and then the next larger. */
const DEFAULTS = 'Q4_K_M Q4_K Q4_K_XL Q4_K_S MXFP4 MXFP4_MOE Q4_0 IQ4_XS IQ4_NL Q4_1 Q5_K_M Q5_K_S Q5_0 Q6_K Q8_0 F16 FP16 BF16 F32'.split(
  ' ',
);
const QUANTIZATION = /(?<=^|[-._/])(?:UD-)?(?:[IT]?Q\d(?:_[A-Z\d]{1,2})*|BF16|FP?(?:16|32)|(?:MX|NV)FP4(?:_MOE)?)(?=$|[-._/])/g;
/** Files that accompany a model: vision projectors and draft models for speculative decoding. */
const COMPANION = /mmproj|^(?:mtp|eagle3|dflash|dspark)-/i;
const PROJECTOR_TYPES = ['F16', 'BF16', 'Q8_0', 'F32'];
const MAX_LISTED = 40;

/**
 * The path of the model file with this quantization, or with a default one.
 *
 * @param wanted a quantization such as `Q8_0` in any case, or a file name
 * @throws GridError BAD_REQUEST that lists what the repository has
 */
export function chooseModelFile(repository: string, paths: readonly string[], wanted: string | undefined): string {
  const all = candidatesOf(paths);
  if (all.length === 0) throw noModel(repository, paths);
  const byDefault = all.length === 1 ? all : DEFAULTS.map((name) => matching(all, name)).find((found) => found.length > 0);
  const [chosen, ...others] = (wanted === undefined || wanted === 'latest' ? byDefault : matching(all, wanted)) ?? [];
  if (chosen !== undefined && others.length === 0) return chosen.path;
  if (chosen !== undefined) {
    const files = listed([chosen, ...others].map(({ path }) => path));
    throw refusal(`${repository} has several ${chosen.quantization ?? 'such'} files: ${files}`, `give hf:${repository}/${chosen.path}`);
  }
  const names = [...new Set(all.map(({ path, quantization }) => quantization ?? fileNameOf(path)))].sort();
  const missing = wanted === undefined ? 'none of the default quantizations' : `no quantization ${wanted}`;
  throw refusal(`${repository} has ${missing}; it has ${listed(names)}`, `choose one, as in hf:${repository}:${names[0]}`);
}

/** Whether the repository has any GGUF model, or one with this quantization. */
export function hasModelFile(paths: readonly string[], wanted: string | undefined): boolean {
  const all = candidatesOf(paths);
  return (wanted === undefined || wanted === 'latest' ? all : matching(all, wanted)).length > 0;
}

/** The path of the vision projector in the model's folder, or else in the nearest folder above it. */
export function chooseProjector(paths: readonly string[], model: string): string | undefined {
  const folderOf = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1);
  const rankOf = (path: string): number => PROJECTOR_TYPES.toReversed().indexOf(quantizationOf(path) ?? '');
  return paths
    .filter((path) => /mmproj[^/]*\.gguf$/i.test(path) && model.startsWith(folderOf(path)))
    .sort((a, b) => folderOf(b).length - folderOf(a).length || rankOf(b) - rankOf(a))[0];
}

function candidatesOf(paths: readonly string[]): Candidate[] {
  const files = new Set(paths);
  return paths
    .filter((path) => /\.gguf$/i.test(path) && !COMPANION.test(fileNameOf(path)))
    .filter((path) => {
      const parts = partPathsOf(path);
      // Some repositories have the same model both whole and in parts.
      return parts.length === 1 || (parts[0] === path && !files.has(`${stemOf(path)}.gguf`));
    })
    .map((path) => ({ path, quantization: quantizationOf(path) }))
    .filter(({ path, quantization }) => quantization !== null || !/imatrix/i.test(path));
}

function quantizationOf(path: string): string | null {
  return stemOf(path).toUpperCase().match(QUANTIZATION)?.at(-1) ?? null;
}

function matching(all: readonly Candidate[], wanted: string): Candidate[] {
  const name = stemOf(wanted).toUpperCase();
  const tests: ((candidate: Candidate) => boolean)[] = [
    ({ quantization }) => quantization === name,
    ({ quantization }) => quantization === `UD-${name}`,
    ({ path }) => stemOf(fileNameOf(path)).toUpperCase() === name,
  ];
  return tests.map((test) => all.filter(test)).find((found) => found.length > 0) ?? [];
}

export function noModel(repository: string, paths: readonly string[]): GridError {
  if (paths.includes('adapter_config.json'))
    return refusal(`${repository} holds a PEFT adapter`, 'convert it with llama.cpp’s convert_lora_to_gguf.py, and pull it with --base');
  if (paths.some((path) => /\.(?:bin|pth?|ckpt)$/.test(path))) {
    const why = `${repository} has no GGUF model and no safetensors; its weights are pickled, and loading them could run code`;
    return refusal(why, 'pull a version of the model in one of those formats');
  }
  return refusal(`${repository} has no GGUF model, and no safetensors in its top folder`, 'check the repository’s name');
}

function fileNameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

function listed(names: readonly string[]): string {
  return names.slice(0, MAX_LISTED).join(', ') + (names.length > MAX_LISTED ? ` and ${names.length - MAX_LISTED} more` : '');
}

function refusal(message: string, fix: string): GridError {
  return new GridError('BAD_REQUEST', message, { path: 'source', fix });
}
