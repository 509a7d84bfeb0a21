import { badModelOf, checkModel } from '#actors/services/models/check-model.ts';
import { note } from '#bin/terminal/print.ts';
import type { Progress } from '#bin/terminal/progress.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { ByteFile } from '#contract/gguf/gguf-writer.ts';
import { type AddModel, ModelName, type PullModel } from '#contract/inference/models.ts';
import { OBJECT_LIMIT, type ObjectRef, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { hashedObject } from '#sdk/client/pack/packed-object.ts';
import { withSampling } from '#sdk/safetensors/generation-config.ts';

import { followPull, storedLine, STORING, transferLine } from './follow-pull.ts';
import { convertLocalModel, findLocalModel, openLocalModel } from './local-model.ts';

/** Uploads a model from this machine and returns its name. Everything that is quick to check is checked before the weights are read. */
export async function uploadModel(client: GridClient, given: PullModel, progress: Progress): Promise<string> {
  const { source, sha256, quantize, engine, withProjector = true, ...wanted } = given;
  const asProjector = wanted.asProjector === true;
  if (wanted.scale !== undefined && wanted.base === undefined) {
    throw new GridError('BAD_REQUEST', 'a scale applies only to an adapter', {
      path: '--scale',
      fix: 'give the adapter’s base model with --base',
    });
  }
  const local = await findLocalModel(source);
  if (asProjector && local.projector !== undefined) return uploadModel(client, { ...given, source: local.projector }, progress);
  const opened = engine === 'onnx' ? null : await openLocalModel(local);
  if (opened !== null && opened.size > OBJECT_LIMIT)
    throw new GridError('TOO_LARGE', `a model file can be at most ${sizeText(OBJECT_LIMIT)}`, { path: 'source' });
  const name = checkedName(wanted.name ?? (quantize === undefined ? local.name : `${local.name}:${quantize}`));
  // Only the grid knows whether an adapter or a projector fits its model.
  const header = opened !== null && wanted.base === undefined && !asProjector ? await checkModel(opened) : null;
  const sampling = header !== null && local.isSafetensors ? (await withSampling(header, local.path)).sampling : undefined;
  if ((await client.whoami()).role !== 'admin') {
    throw new GridError('FORBIDDEN', 'adding a model requires an admin key', { fix: 'ask an administrator of the grid' });
  }
  const {
    file: whole,
    hasProjector,
    engineNote,
  } = opened === null || quantize !== undefined
    ? await convertLocalModel(local, { quantize, engine, asProjector }, progress)
    : { file: opened };
  const file = await sendFile(client, whole, sha256, whole === opened && local.isSafetensors, progress);
  const before = sampling && (await client.models()).find((model) => model.name === name);
  await register(client, { ...wanted, name, file }, progress);
  if (engineNote !== undefined) note(engineNote);
  if (sampling && before?.stored !== true) await client.configureModel(name, { sampling: { ...sampling, ...before?.settings.sampling } });
  if (withProjector && (hasProjector === true || local.projector !== undefined)) {
    await uploadModel(client, { source, name, asProjector: true }, progress).catch((error: unknown) =>
      note(`corpgrid: ${name} is stored without its projector: ${badModelOf(error).message}`),
    );
  }
  return name;
}

async function register(client: GridClient, model: AddModel, progress: Progress): Promise<void> {
  const { name, file } = model;
  if (file.size > SINGLE_UPLOAD_LIMIT) {
    const checking = await client.joinModel({ ...model, parts: [file] });
    return void (await followPull(client, { ...checking, size: file.size }, 'uploading to the grid', progress));
  }
  progress.update(STORING);
  await client.addModel(model);
  progress.update(storedLine(model.asProjector === true ? `the projector of ${name}` : name));
  progress.end();
}

function checkedName(given: string): string {
  const name = ModelName.safeParse(given);
  if (name.success) return name.data;
  throw new GridError('BAD_REQUEST', `invalid model name: ${name.error.issues[0]?.message}`, {
    path: '--name',
    fix: 'choose another name, such as --name Qwen/Qwen3-8B',
  });
}

/** Reads the file twice: for its hash, and to upload it. @throws GridError HASH_MISMATCH before anything is sent */
async function sendFile(
  client: GridClient,
  file: ByteFile,
  expected: string | undefined,
  convertsWhileRead: boolean,
  progress: Progress,
): Promise<ObjectRef> {
  const show = (doing: string) => (bytes: number) => progress.update(transferLine(doing, bytes, file.size));
  const object = await hashedObject(file, show(`${convertsWhileRead ? 'converting the weights and ' : ''}computing the checksum`));
  const { sha256 } = object.ref;
  if (expected !== undefined && expected !== sha256) {
    throw new GridError('HASH_MISMATCH', `the file's SHA-256 is ${sha256}`, { path: '--sha256' });
  }
  const onProgress = show('uploading to the grid');
  await client.upload(object.ref, object, undefined, { onProgress });
  onProgress(file.size);
  progress.end();
  return object.ref;
}
