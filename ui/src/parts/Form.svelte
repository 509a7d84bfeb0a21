<script lang="ts">
  import type { Snippet } from 'svelte';

  import { Action } from './action.svelte.ts';
  import Button from './Button.svelte';
  import { fieldOfProblem, problemInForm } from './form/problem-in-form.ts';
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

  async function send(event: SubmitEvent): Promise<void> {
    event.preventDefault();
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
  {@render children()}
  {#if form && action.problem}<Problem problem={problemInForm(form, action.problem)} />{/if}
  <div class="flow">
    {#if oncancel}<Button onclick={leave}>{cancel}</Button>{/if}
    <Button type="submit" {look} busy={action.busy}>{submit}</Button>
  </div>
</form>

<style>
  div {
    justify-content: flex-end;
    margin-top: var(--sp-1);
  }
</style>
