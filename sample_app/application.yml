# The model of NYC Ops: five tables, five references, one cube in one catalog. README.md says what is peculiar about the data.
app:
  name: nyc-ops

database:
  tables:
    flights:
      source: {parquet: data/nycflights13/flights.parquet}
    airlines:
      source: {parquet: data/nycflights13/airlines.parquet}
      key: [carrier]
    airports:
      source: {parquet: data/nycflights13/airports.parquet}
      key: [faa]
    planes:
      source: {parquet: data/nycflights13/planes.parquet}
      key: [tailnum]
    weather:
      source: {parquet: data/nycflights13/weather.parquet}
      key: [origin, time_hour]
  references:
    - flights.carrier -> airlines.carrier
    - flights.tailnum -> planes.tailnum
    - flights.origin -> airports.faa as origin_airport
    - flights.dest -> airports.faa as dest_airport
    - flights.(origin, time_hour) -> weather.(origin, time_hour)

catalogs:
  Operations: {cubes: all}

schemas:
  Ops:
    base: flights
    cubes:
      flights:
        caption: Flights
        dimensions:
          Time:
            hierarchies:
              Month:
                levels:
                  month_name: {column: "monthname(make_date(year, month, 1))", caption: Month, order: {by: month}}
              Calendar:
                levels:
                  year: {column: year, caption: Year}
                  month: {column: month, caption: Month number}
                  day: {column: day, caption: Day}
                  hour: {column: hour, caption: Hour}
              Weekday:      # 1 is Monday; year, month, day and hour are New York's
                levels: {weekday: {column: "isodow(make_date(year, month, day))", caption: Weekday}}
          Carrier:
            hierarchies:
              Airline: {levels: {airline: {column: airlines.name, caption: Airline}}}
              Carrier: {levels: {carrier: {column: carrier, caption: Airline code}}}
          Origin:
            hierarchies:
              Origin: {levels: {origin: {column: origin, caption: Origin}}}
              Origin name: {levels: {origin_name: {column: origin_airport.name, caption: Origin name}}}
          Destination:
            hierarchies:
              Destination name: {levels: {dest_name: {column: dest_airport.name, caption: Destination}}}
              Destination:
                levels:
                  dest_timezone: {column: dest_airport.tzone, caption: Destination time zone}
                  dest: {column: dest, caption: Destination code}
          Plane:
            hierarchies:
              Plane:
                levels:
                  manufacturer: {column: planes.manufacturer, caption: Manufacturer}
                  model: {column: planes.model, caption: Model}
                  tailnum: {column: tailnum, caption: Tail number}
          Weather:
            hierarchies:
              Weather:
                levels:
                  weather_band:
                    caption: Weather
                    column: >-
                      case when weather.precip > 0 then 'rain or snow'
                           when weather.visib < 3 then 'low visibility'
                           when weather.wind_speed >= 20 then 'windy'
                           when weather.visib is not null then 'fair' end
        measures:
          flights: {count: "*", caption: Flights, format: "#,##0"}
          cancelled:
            sum: case when dep_time is null then 1 else 0 end
            caption: Cancelled
            better: lower
            format: "#,##0"
          cancelled_pct: {formula: "100.0 * cancelled / flights", caption: "Cancelled, %", format: "0.00", better: lower}
          avg_dep_delay: {avg: dep_delay, caption: "Mean departure delay, min", format: "0.0", better: lower}
          max_dep_delay: {max: dep_delay, caption: "Longest departure delay, min", format: "#,##0", better: lower}
          avg_arr_delay: {avg: arr_delay, caption: "Mean arrival delay, min", format: "0.0", better: lower}
          median_arr_delay: {median: arr_delay, caption: "Median arrival delay, min", format: "0.0", better: lower}
          on_time:
            sum: case when arr_delay <= 15 then 1 else 0 end
            caption: Arrived at most 15 minutes late
            format: "#,##0"
          on_time_pct: {formula: "100.0 * on_time / flights", caption: "On time, % of scheduled", format: "0.00"}
          planes: {count_distinct: tailnum, caption: Planes, format: "#,##0"}
          distance: {sum: distance, caption: "Distance, miles", format: "#,##0"}
          seat_miles: {sum: "distance * planes.seats", caption: Seat miles, format: "#,##0"}
          delay_minutes:
            sum: case when arr_delay > 0 then arr_delay else 0 end
            caption: "Late arrival, min"
            better: lower
            format: "#,##0"
          delay_cost: {formula: "delay_minutes * 100", caption: "Delay cost, USD at 100 a minute", format: "#,##0", better: lower}
