import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { ModelPreview, PreviewModel } from '#contract/inference/model-fit.ts';
import type { AddModel, JoinModel, PullModel, PullReport } from '#contract/inference/models.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

/** The tenant of the admin who uploaded the file. */
export interface Uploader {
  readonly tenant: string;
}

/** A model that has not been downloaded. */
export interface RemoteModel extends Pick<ModelPreview, 'name' | 'file' | 'size' | 'missingDiskBytes' | 'engineNote'> {
  readonly header: GgufHeader;
  /** Only for safetensors: the disk space of their conversion. */
  readonly workBytes?: number;
  readonly projector: { readonly size: number } | undefined;
}

/** Manages the grid's stored models: each file is downloaded once, checked, put in the object store and registered by name. */
export const ModelDownloadProtocol = protocol('hub', {
  /** Starts a download, or returns the one that is running for this name. */
  pull: ask<PullModel, PullReport>(),
  pulls: ask<void, PullReport[]>(),
  /** Stops a running pull and deletes its partial files. Null if there is no such pull. */
  cancel: ask<string, PullReport | null>(),
  /** Marks a pull that has ended. Null if there is no such pull. */
  dismiss: ask<string, PullReport | null>(),
  /** Reads only the header of a remote model. */
  inspect: ask<PreviewModel, RemoteModel>(),
  /** Registers a file that was uploaded to the object store. */
  add: ask<AddModel & Uploader, StoredModelRow>(),
  /** Registers a file that was uploaded in parts. `pulls` lists the joining of the parts like a download. */
  join: ask<JoinModel & Uploader, PullReport>(),
  /** Also removes what a failed pull left. False when nothing has that name. Devices keep their copy until they need the space. */
  remove: ask<string, boolean>(),
});
export type ModelDownloadRef = Ref<typeof ModelDownloadProtocol>;
