import type { Name } from './names.ts'

export function under(subject: string, members: Iterable<string>): Name[] {
  return [...members].map((member) => [subject, member])
}

/** The path and type of each value in JSON data, such as `scopes[].mark:string`. */
export function fieldsOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value))
    return [`${path}[]`, ...value.flatMap((item) => fieldsOf(item, `${path}[]`))]
  if (value === null) return [`${path}:null`]
  if (typeof value !== 'object') return [`${path}:${typeof value}`]
  return Object.entries(value).flatMap(([key, each]) =>
    fieldsOf(each, path === '' ? key : `${path}.${key}`),
  )
}

export function eventNames(log: readonly Record<string, unknown>[]): Name[] {
  return log.flatMap(({ event, ...line }) => under(`event ${String(event)}`, fieldsOf(line)))
}

/** The type of each metric of ours, and its labels with their values. */
export function metricNames(text: string): Name[] {
  return [...text.matchAll(/^(?:# TYPE (fencing_\w+) (\w+)|(fencing_\w+)\{(.*)\} )/gm)].flatMap(
    ([, typed, type, labelled, labels = '']) =>
      under(
        `metric ${typed ?? labelled}`,
        (type ?? labels).replaceAll('"', '').replaceAll(' ', '_').split(','),
      ),
  )
}
