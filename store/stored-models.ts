import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { AdapterPart } from '#contract/inference/adapted-model.ts';
import type { ServerOrder, ServerTraits } from '#contract/inference/model-server.ts';
import type { ModelSettings } from '#contract/inference/model-settings.ts';
import type { ModelTrial } from '#contract/inference/model-trial.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';

/** An adapter in the object store, as a part of a model. */
export interface StoredAdapter extends AdapterPart {
  readonly size: number;
  readonly chunks: string;
}

/** A projector in the object store: the file with which a model reads images. */
export type StoredProjector = Pick<StoredModelRow, 'sha256' | 'size' | 'chunks'>;

/** A model file in the object store, with its adapter. The row refers to both by hash, so it does not depend on other models' names. */
export interface StoredModelRow {
  readonly name: string;
  readonly sha256: string;
  readonly size: number;
  /** The object that holds the SHA-256 of each of its chunks. */
  readonly chunks: string;
  readonly header: GgufHeader;
  readonly adapter: StoredAdapter | null;
  /**
   * The projector does not change the model's text completions, so it is no part of its identity. Storing a row without one keeps the old
   * one.
   */
  readonly projector?: StoredProjector | undefined;
  /** The object with the hashes of the file's ranges, once the model has been split. Only `updateStoredModel` sets it. */
  readonly rangeTable?: string | undefined;
  /** The results of the model's test run. Only `updateStoredModel` sets them, and storing the model again removes them. */
  readonly trial?: ModelTrial | undefined;
  /** The context length, as given or chosen at the pull. */
  readonly contextSize: number;
  /** Where the model came from, for display. */
  readonly source: string;
  readonly createdAt: number;
}

export interface ModelSettingsRow {
  readonly name: string;
  readonly settings: ModelSettings;
}

export interface ModelServerRow {
  readonly order: ServerOrder;
  readonly idleSeconds?: number | undefined;
  /** The job of each replica, with the tenant and the key of the admin who registered it. */
  readonly spec: JobSpec;
  readonly tenant: string;
  readonly keyId: string;
  readonly createdAt: number;
  /** What the server has last reported about its model. */
  readonly traits?: ServerTraits;
}

/** Methods for the models that the grid stores. */
export interface StoredModelMethods {
  /**
   * Stores the model under its name. Returns false if the name belongs to other files or to a server. Storing the same files again updates context and
   * source.
   */
  storeModel(model: StoredModelRow): Promise<boolean>;
  listStoredModels(): Promise<readonly StoredModelRow[]>;
  /** Returns the changed row, or null if the name no longer belongs to this file. */
  updateStoredModel(
    model: Pick<StoredModelRow, 'name' | 'sha256'>,
    change: { readonly header?: GgufHeader; readonly contextSize?: number; readonly rangeTable?: string; readonly trial?: ModelTrial },
  ): Promise<StoredModelRow | null>;
  listModelServers(): Promise<readonly ModelServerRow[]>;
  /** Adds or replaces the server of its name. Returns false if a stored model has that name. */
  saveModelServer(server: ModelServerRow): Promise<boolean>;
  /** Does nothing if the server was replaced or removed. */
  saveServerTraits(sha256: string, traits: ModelServerRow['traits']): Promise<void>;
  /** Removes the server and its settings. Returns whether there was one. */
  removeModelServer(name: string): Promise<boolean>;
  listModelSettings(): Promise<readonly ModelSettingsRow[]>;
  /**
   * Stores what `change` returns for the current settings of all models. Changes are serialized; if `change` throws, nothing is written.
   */
  changeModelSettings(name: string, change: (all: readonly ModelSettingsRow[]) => ModelSettings): Promise<ModelSettings>;
  /** Removes the model and its settings, but not its objects. Returns the row, or null if there was none. */
  removeStoredModel(name: string): Promise<StoredModelRow | null>;
}
