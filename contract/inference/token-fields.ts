import { z } from 'zod';

export const Count = z.number().int().nonnegative();
export const Token = Count.max(0x7fff_ffff);
/**
 * Checked without a schema, because token lists are most of what agents send, and a schema per number costs more than the rest of a
 * message.
 */
export const tokenList = (least: number, max: number) =>
  z.custom<number[]>((value) => isTokenList(value, least, max), 'expected token ids');
/** The most tokens in one message. */
const MAX_TOKENS = 10_000;
export const TokenList = tokenList(0, MAX_TOKENS);
export const Prompt = tokenList(1, 1_000_000);
export const MAX_TEXT_LENGTH = 1_000_000;
export const Text = z.string().max(MAX_TEXT_LENGTH);
function isTokenList(value: unknown, least: number, max: number): boolean {
  return Array.isArray(value) && value.length >= least && value.length <= max && value.every(isToken);
}
function isToken(value: unknown): boolean {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= 0x7fff_ffff;
}
