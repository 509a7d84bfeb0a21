import type { Token } from 'node-llama-cpp';

import { MAX_EXACT_ROWS } from '../../llama-cpp/rounds.ts';

interface Piece {
  end: number;
  readonly checkpoint: boolean;
  /** The piece consists of single tokens and drafts, and may grow. */
  readonly isMerged: boolean;
}

/**
 * The tokens of a sequence, and the batches in which they were computed. Rounding depends on the batches, so the tokens are read again in
 * the same ones. Only single tokens and drafts are merged, up to the size at which a batch is computed like single rows.
 */
export class TokenHistory {
  readonly tokens: Token[] = [];
  readonly #pieces: Piece[] = [];

  /** @param isMerged lets the tokens share a batch with earlier ones */
  add(tokens: readonly Token[], { checkpoint, isMerged }: Omit<Piece, 'end'>): void {
    this.tokens.push(...tokens);
    const end = this.tokens.length;
    const last = this.#pieces.at(-1);
    if (isMerged && last !== undefined && last.isMerged && end - (this.#pieces.at(-2)?.end ?? 0) <= MAX_EXACT_ROWS) last.end = end;
    else this.#pieces.push({ end, checkpoint, isMerged });
  }

  truncate(length: number): void {
    if (length >= this.tokens.length) return;
    this.tokens.length = length;
    this.#pieces.length = length === 0 ? 0 : this.#pieces.findIndex(({ end }) => end >= length) + 1;
    const last = this.#pieces.at(-1);
    if (last !== undefined) last.end = length;
  }

  /** The batch that begins at `position`, cut off at `limit`. */
  pieceAt(position: number, limit: number): { readonly rows: number; readonly checkpoint: boolean } {
    const { end = limit, checkpoint = false } = this.#pieces.find((piece) => piece.end > position) ?? {};
    return { rows: Math.min(end, limit) - position, checkpoint };
  }
}
