<script lang="ts">
  import { untrack } from 'svelte';

  import { targetsText } from '#contract/api/notices.ts';
  import { TENANT_SETTINGS, TenantName, type TenantSummary } from '#contract/api/tenant-policy.ts';

  import { useSession } from '../../app/context.ts';
  import { GridProblem } from '../../live/problem.ts';
  import CheckField from '../../parts/CheckField.svelte';
  import Form from '../../parts/Form.svelte';
  import TextField from '../../parts/TextField.svelte';
  import SettingFields from './SettingFields.svelte';

  /** Edits a tenant's weight, quotas, pools and hosts, or creates a tenant if `tenant` is null. */
  const { tenant, onsaved, onclose }: { tenant: TenantSummary | null; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  let name = $state(untrack(() => tenant?.name ?? ''));
  let fields: SettingFields<typeof TENANT_SETTINGS>;
  const targets = $state(untrack(() => (tenant?.notify ?? []).map((target) => ({ ...target, isKept: true }))));
  let notify = $state('');
  let onlyFailures = $state(true);

  function checkNewName(name: string): void {
    // A name such as `..` would address another route.
    if (!TenantName.safeParse(name).success) {
      throw new GridProblem({ code: 'BAD_REQUEST', path: 'name', message: 'This is not a valid name.', fix: 'Use lower-case letters, digits and hyphens, and begin with a letter or digit.' });
    }
  }

  async function save(): Promise<void> {
    const change = fields.change();
    if (tenant === null) checkNewName(name.trim());
    const add = (notify.match(/\S+/g) ?? []).map((to) => ({ to, on: onlyFailures ? ('failure' as const) : ('end' as const) }));
    const remove = targets.flatMap(({ id, isKept }) => (isKept ? [] : id));
    await http.setTenant(name.trim(), { ...change, ...(add.length + remove.length > 0 && { notify: { add, remove } }), ...(tenant === null && { create: true }) });
    onsaved();
    onclose();
  }
</script>

<Form submit={tenant ? 'Save' : 'Create the tenant'} onsubmit={save} oncancel={onclose}>
  {#if tenant === null}<TextField label="Name" name="name" hint="A tenant cannot be renamed or deleted." required maxlength={63} bind:value={name} />{/if}
  <SettingFields bind:this={fields} settings={TENANT_SETTINGS} values={tenant ?? { weight: 1 }} />
  {#each targets as target}
    <!-- Only the host of a webhook is shown, and a draft finds a checkbox by its label. -->
    <CheckField label="Keep sending notices to {targetsText([target])}{target.to.startsWith('mailto:') ? '' : `, webhook ${target.id.slice(0, 6)}`}" bind:checked={target.isKept} />
  {/each}
  <TextField label="Notify" name="notify" rows={1} placeholder="e.g. mailto:ops@example.com" hint="Adds webhook URLs and mailto: addresses for all its jobs, one per line." bind:value={notify} />
  {#if notify.trim() !== ''}<CheckField label="Report only failures" bind:checked={onlyFailures} />{/if}
</Form>
