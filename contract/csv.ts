/** Spreadsheets evaluate a cell that begins with one of these, also after white space and in full width. */
const FORMULA = /^(?:[\t\r\n]|\s*[=+\-@＝＋－＠])/;

/** Whether a text is a decimal number and nothing else. */
export function isNumber(text: string): boolean {
  return /^[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?$/i.test(text);
}

/** Whether a text is a number as people write it: also with a decimal comma, separators of thousands, or a percent sign. */
export function isQuantity(text: string): boolean {
  const number = text.replace(/\s?%$/, '');
  return isNumber(number.replace(',', '.')) || /^[-+]?\d{1,3}(?:(?:,\d{3})+(?:\.\d+)?|(?:\.\d{3})+,\d+)$/.test(number);
}

/** A cell of RFC 4180. */
export function quotedCell(text: string, delimiter = ','): string {
  // Semicolons and tabs separate cells in some locales.
  return /[",;\t\r\n]/.test(text) || text.includes(delimiter) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Like `quotedCell`, but a text that a spreadsheet would evaluate as a formula gets a leading apostrophe. */
export function csvCell(value: string, delimiter?: string): string {
  return quotedCell(FORMULA.test(value) ? `'${value}` : value, delimiter);
}

/** Like `csvCell`, for the output of a program or a model, in which a number with a sign stays a number. */
export function answerCell(value: string, delimiter?: string): string {
  return isQuantity(value) ? quotedCell(value, delimiter) : csvCell(value, delimiter);
}
