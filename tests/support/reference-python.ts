/**
 * A Python with PyTorch, `transformers` and `sentence-transformers`, whose results the grid's are compared with
 * (docs/internals/testing.md).
 */
export function referencePython(): string {
  return process.env['CORPGRID_REFERENCE_PYTHON'] ?? 'python3';
}
