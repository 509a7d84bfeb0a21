<script lang="ts">
  import { getContext, type Snippet } from 'svelte';

  import { listed } from '#sdk/client/pack/amounts.ts';

  import { useDraft } from '../app/keep-draft.svelte.ts';
  import { Action } from './action.svelte.ts';
  import Button from './Button.svelte';
  import { keepFields } from './form/keep-fields.svelte.ts';
  import { fieldOfProblem, labelInForm, problemInForm } from './form/problem-in-form.ts';
  import Notice from './Notice.svelte';
  import Problem from './Problem.svelte';

  /** Fields and a submit button. If `onsubmit` fails, the form shows the error and its fix, and the fields keep their values. */
  interface Props {
    submit: string;
    look?: 'solid' | 'danger';
    onsubmit: () => unknown;
    /** Adds a button that leaves the form. */
    oncancel?: () => void;
    cancel?: string;
    children: Snippet;
  }
  const { submit, look = 'solid', onsubmit, oncancel, cancel = 'Cancel', children }: Props = $props();
  const action = new Action();
  let form = $state<HTMLFormElement>();
  const title = getContext<(() => string) | undefined>('modal title')?.();
  const ownDraft = title === undefined || useDraft() ? undefined : keepFields(title, () => form);
  const draft = useDraft();
  const missing = $derived(draft?.missing.map(({ field, files, typed }) => (files.length > 0 ? listed(files) : `“${(form && labelInForm(form, field)) ?? field}”${typeof typed === 'string' && typed !== '' ? `, where you had ${typed}` : ''}`)) ?? []);
  let notice = $state<HTMLElement>();

  async function send(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    if (missing.length > 0) return notice?.querySelector('button')?.focus();
    if (await action.run(onsubmit)) return;
    const field = form && action.problem && fieldOfProblem(form, action.problem);
    field?.closest('details')?.setAttribute('open', '');
    field?.focus();
  }
  function leave(): void {
    action.clear();
    oncancel?.();
  }
</script>

<form class="stack" bind:this={form} onsubmit={send}>
  {#if missing.length > 0}
    <Notice tone="warn" role="status">
      <div class="toolbar" bind:this={notice}>
        <p><b>Enter or add again: {missing.join('; ')}.</b> The form has your other input, but keeps no files, secrets or values that have changed elsewhere.</p>
        <Button onclick={draft?.ignoreMissing}>Continue without</Button>
      </div>
    </Notice>
  {:else if ownDraft?.wasRestored}
    <Notice tone="note"><p>The form has your earlier input, which is not saved yet.</p></Notice>
  {/if}
  {@render children()}
  {#if form && action.problem}<Problem problem={problemInForm(form, action.problem)} />{/if}
  <div class="flow">
    {#if oncancel}<Button onclick={leave}>{cancel}</Button>{/if}
    <Button type="submit" {look} busy={action.busy}>{submit}</Button>
  </div>
</form>

<style>
  .flow {
    justify-content: flex-end;
    margin-top: var(--sp-1);
  }
</style>
