import { chmod, link, mkdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { sizeText } from '#contract/data/size-text.ts';
import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import { type ByteFile, readRange } from '#contract/gguf/gguf-writer.ts';
import type { Quantization } from '#contract/inference/quantization.ts';
import { descriptionFilesOf, isTokenizerFile, WEIGHT_INDEX, weightFilesOf } from '#contract/inference/safetensors-folder.ts';
import { MIB, OBJECT_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { totalSize } from './download-model.ts';
import { download, type Remote } from './download.ts';
import type { HttpSession } from './http-requests.ts';
import type { Conversion, ConversionPlan, ModelConverter } from './model-converter.ts';
import { remoteFile } from './remote-file.ts';

/**
 * The pull of a repository that has only safetensors. The converter first gets the small files and the headers of the weights, so that a
 * model which cannot work is refused before its weights are downloaded.
 */

export interface SafetensorsRepository extends Pick<Conversion, 'engine'> {
  readonly repository: string;
  /** All its files, by path. */
  readonly files: ReadonlyMap<string, Remote>;
  readonly quantize: Quantization | undefined;
}

export interface ConversionWorkspace {
  readonly converter: ModelConverter;
  /** Where the file with this index is downloaded to. */
  readonly partOf: (index: number) => string;
  /** A scratch folder on the same file system. It is emptied first, and the caller removes it. */
  readonly workFolder: string;
  readonly onStep: (step: string) => void;
}

export interface InspectedModel extends ConversionPlan {
  /** The bytes of the weights in the repository. */
  readonly size: number;
  /** @throws GridError as `download` */
  downloadWeights(progress: WeightProgress): Promise<void>;
  /** Converts the downloaded weights to the model or to its projector. @throws GridError as `ModelConverter` */
  convert(asProjector: boolean): Promise<ByteFile>;
}

/** Both callbacks count the bytes of all weight files. */
interface WeightProgress {
  readonly missingSpace: (received: number, size: number) => Promise<number>;
  readonly onProgress: (received: number, size: number) => void;
}

/** The limit for all description files (configuration and tokenizer) together. The largest known tokenizer.json has 33 MB. */
const MAX_DESCRIPTION_BYTES = 256 * MIB;
const MAX_FILES = 1_024;
const MAX_HEADER_BYTES = 8 * MIB;
/** Enough for the header of 500 tensors. */
const FIRST_READ_BYTES = 64 * 1024;
const PARALLEL_READS = 8;

/** @throws GridError BAD_MODEL; otherwise as `download` and `ModelConverter` */
export async function inspectSafetensors(
  session: HttpSession,
  wanted: SafetensorsRepository,
  workspace: ConversionWorkspace,
): Promise<InspectedModel> {
  const { converter, workFolder, onStep } = workspace;
  const paths = [...wanted.files.keys()];
  const filesAt = (names: readonly string[]): [string, Remote][] => [...wanted.files].filter(([name]) => names.includes(name));
  const descriptions = filesAt(descriptionFilesOf(paths));
  checkDescriptions(wanted.repository, descriptions);
  const folder = path.join(workFolder, 'model');
  await removeTree(workFolder);
  await mkdir(workFolder, { recursive: true, mode: 0o700 });

  async function fetchAll(files: readonly [string, Remote][], first: number, progress?: WeightProgress): Promise<void> {
    const size = totalSize(files.map(([, remote]) => remote));
    let before = 0;
    for (const [index, [name, remote]] of files.entries()) {
      const part = workspace.partOf(first + index);
      const missingSpace = async (received: number): Promise<number> => (await progress?.missingSpace(before + received, size)) ?? 0;
      const onProgress = (received: number): void => progress?.onProgress(before + received, size);
      await download({ ...session, url: remote.url, part, sha256: undefined, missingSpace, onProgress }, remote);
      await replaceFile(path.join(folder, name), (file) => link(part, file));
      before += remote.size;
    }
  }

  await fetchAll(descriptions, 0);
  const weights = filesAt(wanted.engine === 'onnx' ? [ONNX_FILES.graph] : weightFilesOf(paths, await readIndex(folder)));
  const size = totalSize(weights.map(([, remote]) => remote));
  if (size > OBJECT_LIMIT || weights.length > MAX_FILES)
    throw new GridError('TOO_LARGE', `a model can have at most 1 TiB, in ${MAX_FILES} files`, { path: 'source' });
  await mapBounded(weights, PARALLEL_READS, async ([name, remote]) => {
    const start = wanted.engine === 'onnx' ? '' : await headerOf(remoteFile(session, remote));
    await replaceFile(path.join(folder, name), (file) => writeFile(file, start).then(() => truncate(file, remote.size)));
  });
  const conversion: Conversion = { source: folder, quantize: wanted.quantize, engine: wanted.engine, workFolder };
  const events = { signal: session.signal, onStep };
  return {
    ...(await converter.inspect(conversion, events)),
    size,
    downloadWeights: (progress) => fetchAll(weights, descriptions.length, progress),
    async convert(asProjector) {
      const result = await converter.convert({ ...conversion, asProjector }, events);
      return diskFile(result, (await stat(result)).size);
    },
  };
}

function checkDescriptions(repository: string, files: readonly [string, Remote][]): void {
  const refuse = (why: string, fix: string): never => {
    throw new GridError('BAD_MODEL', `${repository} ${why}`, { path: 'source', fix });
  };
  const names = files.map(([name]) => name);
  if (!names.includes('config.json')) refuse('has no config.json', 'give a repository in the layout of Hugging Face Transformers');
  if (!names.some(isTokenizerFile)) refuse('has no tokenizer, so it is not a language model', 'give a model that reads text');
  if (files.length > MAX_FILES || totalSize(files.map(([, remote]) => remote)) > MAX_DESCRIPTION_BYTES)
    refuse(`has more than ${sizeText(MAX_DESCRIPTION_BYTES)} or ${MAX_FILES} files of configuration`, 'pull a GGUF version of the model');
}

/** Reads the index of the weight files. Null if it is missing or damaged; the converter reports the damage. */
function readIndex(folder: string): Promise<unknown> {
  return readFile(path.join(folder, WEIGHT_INDEX), 'utf8')
    .then(JSON.parse)
    .catch(() => null);
}

/** The start of a safetensors file, with its header unless that is invalid. */
export async function headerOf(file: ByteFile): Promise<Uint8Array> {
  const start = await readRange(file, 0, Math.min(file.size, FIRST_READ_BYTES));
  const end = start.length < 8 ? 0 : 8 + Number(new DataView(start.buffer).getBigUint64(0, true));
  return end > start.length && end <= Math.min(file.size, 8 + MAX_HEADER_BYTES) ? readRange(file, 0, end) : start;
}

async function replaceFile(file: string, create: (file: string) => Promise<void>): Promise<void> {
  await mkdir(path.dirname(file), { recursive: true });
  await rm(file, { force: true });
  await create(file);
  // Under root, the sandbox runs as another user. The work folder keeps others out.
  await chmod(file, 0o644);
}
