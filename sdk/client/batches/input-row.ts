export interface InputRow {
  /** Names the row in messages. */
  readonly where: string;
  /** One for each of the table's `names`; missing ones are empty. */
  readonly values: readonly string[];
  /** The row in its own format, without the line end. That of a file is a line of JSONL. */
  readonly text: string;
  /** Why it cannot be sent. */
  readonly problem?: string;
  /** It only separates other rows, and is repeated without an answer or an error. */
  readonly isBlank?: boolean;
}
