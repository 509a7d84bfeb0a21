import type { ImageInput } from '#contract/inference/chat-image.ts';
import { GridError } from '#runtime/errors.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import type { FoundModel, ServingDevice } from './model-pool.protocol.ts';

/** What decides where one model accepts images. */
export interface ImageSupport {
  /** The grid's own copy. Whether it has a projector decides for every device. */
  readonly stored: StoredModelRow | null;
  readonly serving: ReadonlyMap<string, ServingDevice>;
  /** Devices that offered the model with images, including those that have disconnected since. */
  readonly offering: ReadonlySet<string>;
}

export function imageInputOf(support: ImageSupport): ImageInput {
  const { stored, serving, offering } = support;
  if (stored === null ? offering.size === 0 : stored.projector === undefined) return 'text only';
  if (![...serving.keys()].some((device) => acceptsImages(support, device))) return 'no device';
  return 'accepted';
}

/** Whether the lists of models tell clients that they may send images. */
export function listsImages({ images, hasReadImages }: Pick<FoundModel, 'images' | 'hasReadImages'>): boolean {
  return images === 'accepted' && hasReadImages !== false;
}

export function acceptsImages({ stored, serving, offering }: ImageSupport, device: string): boolean {
  if (stored === null) return offering.has(device);
  return stored.projector !== undefined && serving.get(device)?.loadsProjectors === true;
}

/** The error for a request with images that found no replica, or null if the images are not the cause. */
export function whyNoImages(support: ImageSupport, model: string): GridError | null {
  const { stored } = support;
  const input = imageInputOf(support);
  if (input === 'text only') {
    const fix =
      stored === null
        ? 'use a vision model, or start its agent with its projector (mmproj) file in --models'
        : 'use a vision model, or pull this one again with --projector and its mmproj file';
    return new GridError('BAD_REQUEST', `model ${model} does not accept images`, { path: 'model', fix });
  }
  if (input !== 'no device') return null;
  return new GridError('UNREACHABLE', `no connected device runs model ${model} with images`, {
    fix: stored === null ? 'start the agent that offered it with images' : 'start an agent with --llama-server',
  });
}
