import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import type { AdapterPart } from '#contract/inference/adapted-model.ts';

/** An adapter in the object store, as a part of a model. */
export interface StoredAdapter extends AdapterPart {
  readonly size: number;
  readonly chunks: string;
}

/** A projector in the object store: the file with which a model reads images. */
export interface StoredProjector {
  readonly sha256: string;
  readonly size: number;
  readonly chunks: string;
}

/** A model file in the object store, and the adapter that changes it: a model has its own hold on both, whatever else is called so. */
export interface StoredModelRow {
  readonly name: string;
  readonly sha256: string;
  readonly size: number;
  /** The object that holds the SHA-256 of each of its chunks. */
  readonly chunks: string;
  readonly header: GgufHeader;
  readonly adapter: StoredAdapter | null;
  /** It does not change the model's text completions, so it is no part of its identity. Storing a row without one keeps the old one. */
  readonly projector?: StoredProjector | undefined;
  /** Tokens of each generation, as somebody wanted it; null: the usual. */
  readonly contextSize: number | null;
  /** Where it came from, for people. */
  readonly source: string;
  readonly createdAt: number;
}

/** Verbs about the models that the grid keeps. */
export interface StoredModelVerbs {
  /** Keeps the model under its name. False when the name stands for other files already; the same again changes context and source. */
  storeModel(model: StoredModelRow): Promise<boolean>;
  listStoredModels(): Promise<readonly StoredModelRow[]>;
  /** The row that was removed, null when there was none. Its objects are not touched. */
  removeStoredModel(name: string): Promise<StoredModelRow | null>;
}
