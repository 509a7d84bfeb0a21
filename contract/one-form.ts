import { z } from 'zod';

/**
 * A schema for an object with several forms, each identified by the fields that only it has. Errors refer to the identified form; `error` is
 * reported if no form, or more than one, is identified.
 */
export function oneForm<Forms extends Readonly<Record<string, z.ZodType>>>(
  forms: Forms,
  error: string,
): z.ZodType<z.output<Forms[keyof Forms]>> {
  return z.unknown().transform((value, context): z.output<Forms[keyof Forms]> => {
    const fields = typeof value === 'object' && value !== null ? Object.keys(value) : [];
    const [form, ...others] = new Set(Object.entries(forms).flatMap(([name, each]) => (fields.includes(name) ? each : [])));
    if (form === undefined || others.length > 0) {
      context.addIssue({ code: 'custom', message: error });
      return z.NEVER;
    }
    const result = form.safeParse(value);
    // The form was looked up by a name of `forms`.
    if (result.success) return result.data as z.output<Forms[keyof Forms]>;
    for (const issue of result.error.issues) context.issues.push({ ...issue, path: [...issue.path], input: value } as z.core.$ZodRawIssue);
    return z.NEVER;
  });
}
