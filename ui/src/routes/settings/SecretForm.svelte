<script lang="ts">
  import { untrack } from 'svelte';

  import type { SecretSummary } from '#contract/api/secrets.ts';
  import { isBucketSecret, StoredSecretName } from '#contract/data/bucket-secret.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { GridProblem } from '../../live/problem.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Form from '../../parts/Form.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** Replaces the value of `secret`, or creates a secret if it is null. */
  const { secret, onsaved, onclose }: { secret: SecretSummary | null; onsaved: () => void; onclose: () => void } = $props();
  const { http, identity } = useSession();
  const may = useMay();
  const tenants = usePolled(http.tenants, () => (secret === null && may('GET /api/tenants') ? [] : null), 60_000);

  let name = $state(untrack(() => secret?.name ?? ''));
  let tenant = $state(untrack(() => secret?.tenant ?? identity.get()?.tenant ?? ''));
  let value = $state('');
  let shared = $derived(secret?.shared ?? (identity.get()?.sharesWork === true || tenant !== identity.get()?.tenant));
  const isBucket = $derived(isBucketSecret(name.trim()));
  const BUCKET_LINES = 'AWS_ENDPOINT_URL=https://s3.example.com\nAWS_REGION=eu-west-1\nAWS_ACCESS_KEY_ID=…\nAWS_SECRET_ACCESS_KEY=…';

  function checkNewName(given: string): void {
    const [issue] = StoredSecretName.safeParse(given).error?.issues ?? [];
    if (issue) throw new GridProblem({ code: 'BAD_REQUEST', path: 'name', message: `This is not a valid name: ${issue.message}` });
  }

  async function save(): Promise<void> {
    if (secret === null) checkNewName(name.trim());
    // A pasted token often ends with a line break.
    await http.setSecret(name.trim(), value.replace(/^([^\n]*)\n$/, '$1'), tenant, { owner: secret?.owner, create: secret === null, ...(shared !== secret?.shared && { shared }) });
    onsaved();
    onclose();
  }
</script>

<Form submit="Save the secret" onsubmit={save} oncancel={onclose}>
  {#if secret === null}
    <TextField label="Name" name="name" placeholder="e.g. API_TOKEN" hint="Jobs find the value in the variable of this name. The keys of a bucket are named s3:BUCKET." required maxlength={200} bind:value={name} />
    {#if tenants.value && tenants.value.length > 1}
      <SelectField label="Tenant" name="tenant" options={tenants.value.map((each) => ({ value: each.name, text: each.name }))} bind:value={tenant} />
    {/if}
  {/if}
  <TextField label="Value" name="value" data-secret rows={isBucket ? 4 : 3} placeholder={isBucket ? BUCKET_LINES : ''} hint="It is stored encrypted, and cannot be shown again.{isBucket ? ' Only the coordinator uses it.' : ''}" required bind:value />
  <CheckField label="Shared" name="shared" hint="The jobs of everyone in the tenant may use it, and so can reveal its value." bind:checked={shared} />
</Form>
